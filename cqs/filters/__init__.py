"""SNS's filter policies: parsed once (`parser`), matched against a message's attributes or body (`pattern`,
`conditions`, `documents`), and indexed so that a message meets few policies that it does not match (`index`). Lambda's
filters (`event_patterns`) share most conditions. Pure."""
