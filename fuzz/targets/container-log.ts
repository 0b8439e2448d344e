import { ContainerLogDecoder } from '../../src/guest-agent/machine/container-log.ts';
import { check, type Target } from '../engine/target.ts';

/** The log of a container. However it is cut, the same bytes arrive, and the decoder keeps little of them. */
export const target: Target = {
  maxLength: 1 << 14,
  refusals: new Set(),
  dictionary: [Uint8Array.of(1, 0, 0, 0, 0, 0, 0, 4), Uint8Array.of(2, 0, 0, 0, 0xff, 0xff, 0xff, 0xff)],
  mutators: [],
  run: (input) => {
    const whole = decoded([input]);
    const middle = input.length >> 1;
    const cut = decoded([input.subarray(0, middle), input.subarray(middle)]);
    check(whole === cut, 'a log does not depend on how it is cut');
    check(whole.length <= input.length * 2, 'nothing is added');
  },
};

/** The messages in hex. */
function decoded(chunks: readonly Uint8Array[]): string {
  const decoder = new ContainerLogDecoder();
  return chunks
    .flatMap((chunk) => decoder.push(chunk))
    .map(({ message }) => Buffer.from(message).toString('hex'))
    .join('');
}
