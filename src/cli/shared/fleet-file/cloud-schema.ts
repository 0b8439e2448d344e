// The syntax of the tables `[gcp]`, `[timelock]` and `[app.<name>]` of fleet.toml.
import { isIPv4 } from 'node:net';
import { z } from 'zod';
import { hexText, pathValue, textValue } from '../../../lib/config/values.ts';
import { FormatError } from '../../../lib/errors/format-error.ts';

const SECONDS: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3600, d: 86_400 };

/** Google takes no other names for its machines. */
export const nameValue = z
  .string()
  .regex(/^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$/, 'must be 1 to 40 lower-case letters, digits and hyphens, such as "web"');

export const zoneValue = z.string().regex(/^[a-z]+-[a-z]+\d+-[a-z]$/, 'must be a zone such as "us-central1-a"');

/** Whoever reaches a machine without keys can give it a root, so no range may be wide. */
const addressRange = textValue((text) => {
  const [address = '', bits = '32', ...rest] = text.split('/');
  if (!isIPv4(address) || rest.length > 0 || !/^(1[6-9]|2\d|3[0-2])$/.test(bits))
    throw new FormatError('must be an IPv4 address, or a range no wider than /16, such as "203.0.113.7/32"');
  return `${address}/${bits}`;
});

export const gcpTable = z.strictObject({
  /** The id of the Google Cloud project, in which the commands create the replicas. */
  project: z.string().regex(/^[a-z][a-z0-9-]{2,28}[a-z0-9]$/, 'must be the id of the project, and not its number'),
  /** A replica is `<name>.<domain>`. Applications call `kms-a.<domain>` and `kms-b.<domain>`. */
  domain: z.string().regex(/^([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)+[a-z]{2,}$/, 'must be a domain such as "example.com"'),
  /** The addresses that reach the admin ports, and the machines without keys: yours, and in a restore the holders'. */
  allow_from: z.array(addressRange).min(1, 'must list the address of your workstation, such as ["203.0.113.7/32"]'),
});

export const timelockTable = z.strictObject({
  /** The timelock that is to own the contracts. The first change accepts that ownership. */
  address: hexText(20),
  /** A time such as `"48h"`. The change that allows the first version raises the timelock's delay to it. */
  delay: textValue((text) => {
    const [, count, unit = ''] = /^([1-9]\d{0,6}) ?([smhd])$/.exec(text.trim()) ?? [];
    if (count === undefined) throw new FormatError('must be a time such as "48h"');
    return Number(count) * Number(SECONDS[unit]);
  }),
});

export const appTable = z
  .strictObject({
    /** The Compose file of a workload. `dstack-app.toml` beside it applies, as for `dstack init`. */
    compose: pathValue.optional(),
    /** The image file of a Nitro Enclave, in place of `compose`. */
    enclave: pathValue.optional(),
    /**
     * The id of an application that exists already, which keeps its keys only under that id.
     * @default a new application
     */
    id: hexText(20).optional(),
    /**
     * The zone of a workload on Google Cloud.
     * @default that of the first replica
     */
    zone: zoneValue.optional(),
  })
  .refine(({ compose, enclave }) => (compose === undefined) !== (enclave === undefined), 'needs compose or enclave');
