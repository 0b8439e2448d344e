// The syntax of fleet.toml. The shape of a machine is its table `[machine]`: its images, virtual hardware and key
// provider.
import { z } from 'zod';
import type { Platform } from '../../../attestation/tee-variant.js';
import { pathValue, textValue } from '../../../lib/config/values.js';
import { hex, readHex } from '../../../lib/encoding/hex.js';
import { readHost } from '../../../lib/encoding/host.js';
import { FormatError } from '../../../lib/errors/format-error.js';
import { policyPlaces } from './policy-places.js';

export const hostOf = (url: string): string => new URL(url).hostname.replaceAll(/^\[|\]$/g, '');
export const portOf = (url: string): number => Number(new URL(url).port || 443);

const address = textValue((text) => {
  const url = URL.parse(text);
  if (url?.protocol !== 'https:' || url.href !== `${url.origin}/` || url.port === '0')
    throw new FormatError('must be an address such as https://kms-a.example.com:12001, without a path or a password');
  readHost(hostOf(text));
  return url.origin;
});

const mebibytes = textValue((text) => {
  const [, count, unit] = /^([1-9]\d{0,6}) ?([MG])(?:i?B)?$/i.exec(text.trim()) ?? [];
  if (unit === undefined) throw new FormatError('must be a size such as "4G" or "2048M"');
  return Number(count) * (unit.toUpperCase() === 'G' ? 1024 : 1);
});

const shape = z
  .strictObject({
    image: z
      .string()
      .regex(/^[\w][\w.:/-]*@sha256:[0-9a-f]{64}$/, 'must end in @sha256:<digest>, since a tag can be moved'),
    /** Folder of the unpacked image. */
    os_image: pathValue,
    key_provider: textValue((text) => (text === 'sev-snp' ? text : hex(readHex(text, 32)))),
    cpus: z.int().min(1).max(1024),
    memory: mebibytes,
    disk: mebibytes,
    qemu: z.string().regex(/^\d+\.\d+\.\d+$/, 'must be a version such as "9.2.1"'),
    cpu_type: z.string().min(1),
    vm_config: pathValue,
    events: z.array(z.string()).min(1),
    config_id: z.boolean(),
    /** PEM file of a private CA, as for the policy service. */
    extra_ca: pathValue,
    /** Machines share an admin token only within one generation. */
    token_generation: z.int().min(1),
  })
  .partial();

/** `[machine]` with the overrides of one replica. Sizes are in MiB. */
export type Shape = z.infer<typeof shape>;

/** The TEE platform of a machine with this shape. A simulated machine counts as TDX, whatever its key provider is. */
export const platformOfShape = ({ key_provider: provider }: Shape, isSimulated: boolean): Platform =>
  provider === 'sev-snp' && !isSimulated ? 'sev-snp' : 'tdx';

/** Version 2 says that the KMS's image and the policy service are of dstack-node 0.6 or later. */
export type FleetVersion = 1 | 2;

const replica = z.strictObject({
  name: z
    .string()
    .regex(/^[a-z0-9][a-z0-9-]{0,39}$/, 'must be 1 to 40 lower-case letters, digits and hyphens, such as "kms-a"'),
  url: address,
  admin: address.optional(),
  adopted: z.boolean().default(false),
  machine: shape.default({}),
});

/** docs/reference/fleet-file.md. */
export const fleetSchema = z.strictObject({
  version: z.custom<FleetVersion>(
    (value) => value === 1 || value === 2,
    'must be 1 or 2; a file of a later version needs a newer dstack',
  ),
  policy: policyPlaces,
  root_ca: pathValue.optional(),
  machine: shape.extend({ simulated: z.boolean().default(false) }).prefault({}),
  settings: z.record(z.string(), z.unknown()).default({}),
  // A KMS watches at most 16 others.
  replica: z.array(replica, 'must be written as [[replica]]').max(17, 'may be there at most 17 times').default([]),
});

/** Upstream's VMM starts every SEV-SNP guest with this model, whatever the host's processor is. */
export const VMM_CPU_TYPE = 'EPYC-v4';
