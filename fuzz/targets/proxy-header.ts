import { isIP } from 'node:net';
import { parseProxyHeader } from '../../src/http/listen/proxy-header.ts';
import { check, type Target } from '../engine/target.ts';

/** The PROXY protocol header of a load balancer. */
export const target: Target = {
  maxLength: 1 << 13,
  refusals: new Set(),
  dictionary: ['TCP4', 'TCP6', 'UNKNOWN', '::ffff:', '\r\n'].map((word) => Buffer.from(word)),
  mutators: [],
  run: (input) => {
    const bytes = Buffer.from(input);
    const header = parseProxyHeader(bytes);
    check(header !== 'incomplete' || bytes.length < 4096, 'the wait for a header is bounded');
    if (typeof header === 'string') return;
    const { length, client } = header;
    check(parseProxyHeader(bytes.subarray(0, length - 1)) === 'incomplete', 'a header ends at its length');
    check(client === null || (client.kind === 'tcp' && isIP(client.address) !== 0), 'a client has an IP address');
  },
};
