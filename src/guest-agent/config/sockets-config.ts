import { z } from 'zod';
import { bindAddress, type ListenerConfig, port, socketMode } from '../../daemon/config/listener-config.js';

/** A socket of applications that serves some methods only. */
export interface LimitedSocket extends ListenerConfig {
  /** Names of methods, in both generations of the guest API. */
  readonly methods: ReadonlySet<string>;
}

/** Clients call these to see whether an agent is there, and which. */
const COMMON = ['Info', 'Version'] as const;

/** What a program may need, by the names that a configuration can use for it. */
const GROUPS = {
  evidence: [...COMMON, 'Attest', 'AttestGpu', 'GetAttestation', 'GetQuote', 'GpuInfo'],
  certificates: [...COMMON, 'GetTlsKey', 'IssueCert'],
  identity: [...COMMON, 'FetchX509SVID', 'FetchX509Bundles'],
  keys: [...COMMON, 'GetKey', 'OpenSealedEnv'],
  metrics: ['metrics'],
  signatures: [...COMMON, 'Sign', 'Verify'],
} as const;

/** Every method of the guest API. `EmitEvent` is in no group: it cannot be undone. */
export const GUEST_METHODS = ([...new Set(Object.values(GROUPS).flat()), 'EmitEvent'] as const).filter(
  (name) => name !== 'metrics',
);

const groups = Object.keys(GROUPS) as readonly (keyof typeof GROUPS)[];

/** `[[sockets]]` of the agent. */
export const socketsList = z
  .array(
    z
      .strictObject({
        address: bindAddress,
        port: port.nullable().default(null),
        mode: socketMode.prefault('0777'),
        methods: z.array(z.enum([...groups, ...GUEST_METHODS])).min(1),
      })
      .transform(({ methods, ...place }): LimitedSocket => ({ ...place, methods: new Set(methods.flatMap(expand)) })),
  )
  .max(16)
  .default([]);

function expand(name: (typeof groups)[number] | (typeof GUEST_METHODS)[number]): readonly string[] {
  return name in GROUPS ? GROUPS[name as keyof typeof GROUPS] : [name];
}
