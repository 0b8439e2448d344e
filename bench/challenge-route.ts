// A process of an application whose `/attestation` is flooded. When its input ends, it prints the number of answers.
import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { DstackClient } from '../sdk/typescript/src/index.ts';

const VISIT_EVERY_MS = 100;

const client = new DstackClient(process.argv[2]);
let answered = 0;
process.stdin.resume().once('end', () => process.stdout.write(String(answered), () => process.exit()));
for (;;) {
  client.answerChallenge(randomBytes(32)).then(
    () => answered++,
    () => undefined,
  );
  await delay(VISIT_EVERY_MS);
}
