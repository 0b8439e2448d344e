import { z } from 'zod';
import { bindAddress, checkLocal, networkKeys, port, socketMode } from '../../daemon/config/listener-config.ts';
import { GUEST_METHODS, SOCKET_GROUPS } from '../handlers/socket-groups.ts';

export type LimitedSocket = z.infer<typeof socketsList>[number];

const EVIDENCE_STEP = 'name the group "challenge", or "insecure-evidence" for report data of its own';

const methodOrGroup = z.enum([...SOCKET_GROUPS.keys(), ...GUEST_METHODS]);

/** `[[sockets]]` of the agent: sockets of applications that serve some methods only. */
export const socketsList = z
  .array(
    z
      .strictObject({
        /** Where the socket listens. */
        address: bindAddress,
        /** Its port, unless it is a unix socket. */
        port: port.nullable().default(null),
        /** The permissions of a unix socket, as octal text. */
        mode: socketMode.prefault('0777'),
        /** Groups of methods, or single methods of either API version. */
        methods: z.array(methodOrGroup).min(1),
        ...networkKeys,
      })
      .superRefine((raw, context) => {
        if (servesApplication(raw.methods)) checkLocal(raw, context);
      })
      .refine(({ methods }) => methods.includes('insecure-evidence') || !attestsWithoutKeys(unrestrictedOf(methods)), {
        path: ['methods'],
        error: `a container without keys would choose what this machine vouches for: ${EVIDENCE_STEP}`,
      })
      .transform(
        ({ methods, insecure_allow_network: _network, ...socket }) =>
          ({
            ...socket,
            methods: expanded(methods),
            unrestricted: unrestrictedOf(methods),
          }) as const,
      ),
  )
  .max(16)
  .default([]);

function expanded(names: readonly string[]): ReadonlySet<string> {
  return new Set(names.flatMap((name) => SOCKET_GROUPS.get(name) ?? [name]));
}

function unrestrictedOf(names: readonly string[]): ReadonlySet<string> {
  return expanded(names.filter((name) => name !== 'challenge'));
}

/** Beside a KMS, the callers of such a socket can pass a root of their own off as that KMS's. */
export function attestsWithoutKeys(unrestricted: ReadonlySet<string>): boolean {
  return !unrestricted.has('GetKey') && ['GetQuote', 'Attest', 'GetAttestation'].some((name) => unrestricted.has(name));
}

/** Metrics hold no secret, and are read over the network. */
export function servesApplication(methods: Iterable<string>): boolean {
  return [...methods].some((name) => name !== 'metrics');
}
