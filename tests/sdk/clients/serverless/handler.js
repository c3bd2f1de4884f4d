exports.work = async ({ Records: [record] }) => {
  if (record.body === "throw") throw new Error("no tea");
  if (record.body === "nothing") return undefined;
  return { batchItemFailures: record.body === "report" ? [{ itemIdentifier: record.messageId }] : [] };
};
