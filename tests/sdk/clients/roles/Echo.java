// The Java client of test_roles.py, which describes its input and its output.

import software.amazon.awssdk.services.sqs.SqsClient;

class Echo {
    static void main(String[] arguments) {
        var sqs = SqsClient.create();
        var url = arguments[0];
        new java.util.Scanner(System.in).tokens().forEach(word -> {
            sqs.sendMessage(call -> call.queueUrl(url).messageBody(word));
            var one = sqs.receiveMessage(call -> call.queueUrl(url).waitTimeSeconds(10)).messages().getFirst();
            sqs.deleteMessage(call -> call.queueUrl(url).receiptHandle(one.receiptHandle()));
            System.out.println(one.body());
        });
    }
}
