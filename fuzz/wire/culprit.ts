import { setTimeout as delay } from 'node:timers/promises';
import type { WireOrder } from './order.ts';
import { play } from './play.ts';
import { startSubject, type Subject } from './process.ts';
import { HEALTHY } from './protocols.ts';

/** Milliseconds that a process that no longer answers has to end. */
const END_MS = 5000;

/**
 * Finds the one of `inputs` that alone crashes a process, trying the last one first; null when none does. Also returns
 * a running process.
 */
export async function culpritOf(
  inputs: readonly Uint8Array[],
  order: Pick<WireOrder, 'kind' | 'protocol' | 'subject'>,
): Promise<{ readonly input: Uint8Array | null; readonly subject: Subject }> {
  const subject = await startSubject(order.kind, order.subject);
  for (const input of inputs.toReversed()) {
    if (await ends(subject, input, order)) return { input, subject: await startSubject(order.kind, order.subject) };
  }
  return { input: null, subject };
}

/**
 * Returns true when `input` crashes the process. A well-formed request that is answered afterwards shows that it did
 * not.
 */
async function ends(
  subject: Subject,
  input: Uint8Array,
  { kind, protocol }: Pick<WireOrder, 'kind' | 'protocol'>,
): Promise<boolean> {
  const where = { door: subject.door, secure: kind === 'tls', protocol: protocol.name };
  await play(input, where);
  const answer = await play(protocol.probe, where, (heard) => heard.includes(HEALTHY), END_MS);
  if (!answer.includes(HEALTHY)) await Promise.race([subject.ended, delay(END_MS)]);
  return subject.end() !== null;
}
