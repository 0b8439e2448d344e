// For each line of input, calls AWS with the SDK's default chain of credentials.
import { createInterface } from 'node:readline';
import { GetCallerIdentityCommand, STSClient } from '@aws-sdk/client-sts';

const client = new STSClient({});
for await (const _ of createInterface(process.stdin)) {
  const result = await client.send(new GetCallerIdentityCommand({})).then(
    ({ UserId }) => UserId,
    ({ name, message }) => `${name}: ${message}`,
  );
  process.stdout.write(`${result}\n`);
}
