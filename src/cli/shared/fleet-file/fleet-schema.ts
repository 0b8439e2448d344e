// The syntax of fleet.toml. The shape of a machine is its table `[machine]`: its images, virtual hardware and key
// provider.
import { z } from 'zod';
import type { Platform } from '../../../attestation/tee-variant.ts';
import { pathValue, textValue } from '../../../lib/config/values.ts';
import { hex, readHex } from '../../../lib/encoding/hex.ts';
import { readHost } from '../../../lib/encoding/host.ts';
import { FormatError } from '../../../lib/errors/format-error.ts';
import { appTable, gcpTable, nameValue, timelockTable, zoneValue } from './cloud-schema.ts';
import { policyKey } from './policy-places.ts';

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

/** True for a `machine.key_provider` that the processor itself is. Such a provider has no id, and needs no pin. */
export const isProcessorProvider = (provider: string | undefined): provider is 'sev-snp' | 'tdx-seal' =>
  provider === 'sev-snp' || provider === 'tdx-seal';

const shape = z
  .strictObject({
    /**
     * The KMS's container image, named by its digest.
     * @default required
     */
    image: z
      .string()
      .regex(/^[\w][\w.:/-]*@sha256:[0-9a-f]{64}$/, 'must end in @sha256:<digest>, since a tag can be moved'),
    /**
     * The folder of the unpacked OS image. It must have the name under which the host knows the image. A development
     * image is refused.
     * @default required
     */
    os_image: pathValue,
    /**
     * The `MRENCLAVE` of the host's [key provider](docs/reference/kms-by-hand.md#1-compute-the-measurement), or
     * `"tdx-seal"`, or `"sev-snp"`.
     * @default required
     */
    key_provider: textValue((text) => (isProcessorProvider(text) ? text : hex(readHex(text, 32)))),
    /**
     * The number of processors.
     * @default required
     */
    cpus: z.int().min(1).max(1024),
    /**
     * A size such as `"4G"`.
     * @default required
     */
    memory: mebibytes,
    /**
     * The size of the disk, which must hold the [audit log](docs/performance.md#the-disk). It is not measured, so you
     * can [enlarge it](docs/guides/adding-a-replica.md#enlarge-a-disk).
     * @default `"20G"`
     */
    disk: mebibytes,
    /**
     * The device id of the host, which a [policy contract](docs/guides/on-chain-policy.md#with-a-fleet) must list. It is
     * read when the machine is allowed.
     * @default required under a contract
     */
    device: textValue((text) => hex(readHex(text, 32))),
    /**
     * The host's version of QEMU.
     * @default required on TDX
     */
    qemu: z.string().regex(/^\d+\.\d+\.\d+$/, 'must be a version such as "9.2.1"'),
    /**
     * On SEV-SNP, the model that the VMM gives the guest. Upstream's VMM always uses the default, whatever the host
     * has, so `apply` warns of another.
     */
    cpu_type: z.string().min(1),
    /**
     * `secure_time` of the machine's `app-compose.json`. On SEV-SNP, `true` needs a host with
     * [Secure TSC](docs/reference/application-settings.md#secure-time).
     * @default `true` on TDX, `false` on SEV-SNP
     */
    secure_time: z.boolean(),
    /**
     * A JSON file with other measured properties of the host's VMs, as for `dstack image measure --vm-config`. They do
     * not go into `vm.json`.
     */
    vm_config: pathValue,
    /**
     * The names of the events that the OS image measures. `apply` asks for them if [the OS image leaves a
     * choice](docs/reference/kms-by-hand.md#other-measurements).
     * @default depends on the OS image
     */
    events: z.array(z.string()).min(1),
    /**
     * `false` if a TDX host leaves the register MRCONFIGID empty.
     * @default `true`
     */
    config_id: z.boolean(),
    /**
     * A PEM file with a private CA, as for your policy service. The KMS trusts it beside the public CAs. For a policy
     * service whose [CAs are pinned](docs/guides/policy-service.md#pin-its-ca), only the pinned CAs count.
     */
    extra_ca: pathValue,
    /**
     * Raise it to give new machines [another admin token](docs/guides/adding-a-replica.md#replace-the-admin-token).
     * Machines share a token only within one generation.
     * @default `1`
     */
    token_generation: z.int().min(1),
  })
  .partial();

/** `[machine]` with the overrides of one replica. Sizes are in MiB. */
export type Shape = z.infer<typeof shape>;

/** The TEE platform of a machine with this shape. A simulated machine counts as TDX, whatever its key provider is. */
export const platformOfShape = ({ key_provider: provider }: Shape, isSimulated: boolean): Platform =>
  provider === 'sev-snp' && !isSimulated ? 'sev-snp' : 'tdx';

const replica = z.strictObject({
  /** The name of its folder and its VM, in lower-case letters, digits and hyphens. */
  name: z
    .string()
    .regex(/^[a-z0-9][a-z0-9-]{0,39}$/, 'must be 1 to 40 lower-case letters, digits and hyphens, such as "kms-a"'),
  /**
   * The `https` address at which guests, other replicas and you reach it. Until it has keys, Onboard answers there over
   * `http`.
   * @default required without `zone`
   */
  url: address.optional(),
  /** The zone of a machine on [Google Cloud](docs/guides/cloud.md). Its addresses then follow from its name. */
  zone: zoneValue.optional(),
  /** The `https` address of its admin port. Only an adopted replica may have none. */
  admin: address.optional(),
  /** `true` for a KMS that was made by hand. The commands never describe it. */
  adopted: z.boolean().default(false),
  /** Values that replace those of `[machine]` for this replica, as in `machine.qemu = "9.1.0"`. */
  machine: shape.default({}),
});

/** docs/reference/fleet-file.md. */
export const fleetSchema = z.strictObject({
  /**
   * The [live policy](docs/reference/fleet-file.md#the-policy-in-force), which the commands edit: the
   * [URL of a database](docs/reference/policy-database.md#the-url), or the very file that is served. Leave it out for a chain or
   * a third-party policy service. The commands
   * then write each change into a file for a contract's signers, or print it for you to make.
   */
  policy: policyKey,
  /** The verified CA certificate of a fleet that you [adopt](docs/guides/run-a-kms.md#adopt-a-fleet). */
  root_ca: pathValue.optional(),
  /**
   * The address at which you publish the files `roots/<n>.json`. A
   * [policy contract](docs/guides/on-chain-policy.md#with-a-fleet) names each as the evidence of its root.
   * @default `https://<gcp.domain>/roots`, and otherwise required under a contract
   */
  roots_url: textValue((text) => {
    const url = URL.parse(text);
    if (url?.protocol !== 'https:' || url.href !== url.origin + url.pathname)
      throw new FormatError('must be an address such as https://example.com/kms/roots, without a query or a password');
    return url.href.replace(/\/$/, '');
  }).optional(),
  gcp: gcpTable.optional(),
  timelock: timelockTable.optional(),
  app: z
    .record(nameValue, appTable, {
      error: (issue) => (issue.code === 'invalid_key' ? issue.issues[0]?.message : undefined),
    })
    .default({}),
  machine: shape
    .extend({
      /** `true` in a [practice fleet](docs/reference/fleet-file.md#a-practice-fleet). A replica cannot override it. */
      simulated: z.boolean().default(false),
    })
    .prefault({}),
  /** The [settings](docs/reference/fleet-file.md#settings) of all replicas. */
  settings: z.record(z.string(), z.unknown()).default({}),
  // A KMS watches at most 16 others.
  replica: z.array(replica, 'must be written as [[replica]]').max(17, 'may be there at most 17 times').default([]),
});

/** Upstream's VMM starts every SEV-SNP guest with this model, whatever the host's processor is. */
export const VMM_CPU_TYPE = 'EPYC-v4';
