import { isIP } from 'node:net';
import { z } from 'zod';
import { isLoopback } from '../../lib/encoding/loopback.ts';
import { readPath } from '../../lib/files/path.ts';

/** Where a listener binds (notes/guest-agent.md section 2). */
export type BindAddress =
  | { readonly kind: 'unix'; readonly path: string }
  | { readonly kind: 'tcp'; readonly host: string }
  | { readonly kind: 'vsock'; readonly cid: number };

export interface ListenerConfig {
  readonly address: BindAddress;
  /** null for unix sockets, and where the address has no default. */
  readonly port: number | null;
  /** Permission bits of a unix socket: whoever can connect can use the API. */
  readonly mode: number;
}

/**
 * `unix:<path>`, an IP address, or `vsock:<cid>` (decimal or 0x hex).
 * @throws RangeError for anything else
 */
export function parseBindAddress(text: string): BindAddress {
  if (text.startsWith('unix:') && text.length > 5) return { kind: 'unix', path: readPath(text.slice(5)) };
  const cid = /^vsock:(0x[0-9a-f]{1,8}|[0-9]{1,10})$/i.exec(text)?.[1];
  if (cid !== undefined && Number(cid) <= 0xffff_ffff) return { kind: 'vsock', cid: Number(cid) };
  // Last, because Node takes milliseconds to compile its pattern for IPv6.
  if (isIP(text) !== 0) return { kind: 'tcp', host: text };
  throw new RangeError('must be unix:<path>, an IP address or vsock:<cid>, with the port in a setting of its own');
}

export const bindAddress = z.string().transform((text, context): BindAddress => {
  try {
    return parseBindAddress(text);
  } catch (error) {
    context.addIssue({ code: 'custom', message: error instanceof Error ? error.message : 'is not an address' });
    return z.NEVER;
  }
});

export const port = z.number().int().min(0).max(0xffff_ffff);

/** Octal text, as chmod takes it, so that TOML's decimal integers cannot be mistaken for it. */
export const socketMode = z
  .string()
  .regex(/^0?[0-7]{3}$/, 'must be octal text such as "0660"')
  .transform((text) => Number.parseInt(text, 8));

/** Schema of one listener's table; `more` are the keys that only some listeners have. */
export function listenerSchema<T extends z.ZodRawShape>(more: T) {
  return z.strictObject({
    /** `false` turns this listener off. */
    enabled: z.boolean().default(true),
    /** Where it listens. */
    address: bindAddress.optional(),
    /** Its port, unless it is a unix socket. */
    port: port.optional(),
    // 0777 like upstream's socket unit: the container runtime decides which containers see the socket.
    /** The permissions of a unix socket, as octal text. */
    mode: socketMode.prefault('0777'),
    /**
     * Every listener reuses its address. The key is accepted for existing files.
     * @ignore
     */
    reuse: z.boolean().optional(),
    ...more,
  });
}

/** The key of a listener that serves the application's own API. */
export const networkKeys = {
  /**
   * Allow vsock, or an IP address beyond loopback. Whoever reaches that address can call the listener's methods, and
   * so may get the application's keys. A socket with only `metrics` needs no such setting.
   */
  insecure_allow_network: z.boolean().default(false),
};

export const isLocal = (address: BindAddress): boolean =>
  address.kind === 'unix' || (address.kind === 'tcp' && isLoopback(address.host));

export function checkLocal(
  raw: {
    readonly enabled?: boolean;
    readonly address?: BindAddress | undefined;
    readonly insecure_allow_network: boolean;
  },
  context: z.RefinementCtx,
): void {
  if (raw.enabled === false || raw.address === undefined || isLocal(raw.address) || raw.insecure_allow_network) return;
  const message =
    'lets the network or the host call the agent as the application: use a unix socket or loopback, or set insecure_allow_network = true in this table';
  context.addIssue({ code: 'custom', path: ['address'], message });
}
