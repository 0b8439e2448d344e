import { z } from 'zod';
import { bindAddress, port, socketMode } from '../../daemon/config/listener-config.js';
import { GUEST_METHODS, SOCKET_GROUPS } from '../handlers/socket-groups.js';

export type LimitedSocket = z.infer<typeof socketsList>[number];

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
        methods: z.array(z.enum([...SOCKET_GROUPS.keys(), ...GUEST_METHODS])).min(1),
      })
      .transform(
        ({ methods, ...socket }) =>
          ({
            ...socket,
            methods: expanded(methods),
            unrestricted: expanded(methods.filter((name) => name !== 'challenge')),
          }) as const,
      ),
  )
  .max(16)
  .default([]);

function expanded(names: readonly string[]): ReadonlySet<string> {
  return new Set(names.flatMap((name) => SOCKET_GROUPS.get(name) ?? [name]));
}
