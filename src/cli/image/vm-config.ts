import { vmConfigFields } from '../../attestation/evidence/vm-config.ts';
import { launchFeatures } from '../../attestation/launch/snp-launch.ts';
import { parseBoundedJson } from '../../lib/encoding/json-limits.ts';
import { isJsonObject, JsonFields } from '../../lib/encoding/json-fields.ts';
import { readEnum } from '../../lib/encoding/enum.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readWholeFile } from '../../lib/files/read-file.ts';
import { readNamed } from '../run-command.ts';

/** The options that describe the machine. Each overrides its field in the file `vmConfig`. */
export interface MachineOptions {
  readonly cpus?: string;
  /** Number of bytes, or with K, M, G or T. */
  readonly memory?: string;
  readonly qemu?: string;
  /** Model of the processors on SEV-SNP. */
  readonly cpuType?: string;
  readonly vmConfig?: string;
  /** Only the VMM of upstream dstack 0.5 sets version 2, so that version brings its defaults. */
  readonly configIdVersion?: '1' | '2' | '3';
}

export interface DescribedMachine {
  readonly vmConfig: JsonFields;
  /** The same machine with PCI hotplug on; null unless it is only assumed to be off. */
  readonly withHotplug: JsonFields | null;
  readonly hasGpus: boolean;
  /** Defaults that stand in for what the operator did not say. */
  readonly assumed: { readonly tdx: readonly string[]; readonly snp: readonly string[] };
}

const MAX_FILE_BYTES = 2 ** 26;
const UNITS = ['', 'K', 'M', 'G', 'T'];
const DEFAULT_QEMU = '9.1.0';
const DEFAULT_CPU_TYPE = 'EPYC-v4';
const NO_SECURE_TSC =
  'an SEV-SNP guest has no Secure TSC. From upstream dstack 0.6.7 on, the VMM turns that on unless secure_time is false ("guest_features": 513 in --vm-config)';
const NO_HOTPLUG =
  'a TDX host has PCI hotplug off, which is the default of the VMM from upstream dstack 0.6.0 on ("hotplug_off" in --vm-config)';
const HOTPLUG =
  'a TDX host has PCI hotplug on, which is the default of the VMM of upstream dstack 0.5 ("hotplug_off" in --vm-config)';
const MEASURED = `cpu_count memory_size qemu_version qemu_single_pass_add_pages pic pci_hole64_size hugepages numa_nodes
  num_gpus num_nvswitches num_nics num_verity_volumes extra_root_devices hotplug_off swtpm vcpus vcpu_type guest_features
  sev_snp_measurement`;
/** Hosts write these too. They do not change what the files of an image measure. */
const UNMEASURED = `spec_version os_image_hash image host_share_mode ovmf_variant tdx_attestation_variant tdx_measurement
  gcp_measurement aws_measurement mr_config`;
const FIELDS = `${MEASURED} ${UNMEASURED}`.split(/\s+/);

const usage = (detail: string): CommandError => new CommandError('USAGE', detail);

/**
 * The machine as a VM configuration describes it.
 * @param hasSecureTsc on SEV-SNP, unless the file says otherwise; null if only the host knows
 * @throws CommandError USAGE; FileError
 */
export async function describeMachine(
  options: MachineOptions,
  hasSecureTsc: boolean | null,
): Promise<DescribedMachine> {
  const file = options.vmConfig === undefined ? {} : await readVmConfig(options.vmConfig);
  const cpus = options.cpus === undefined ? (file['cpu_count'] ?? file['vcpus']) : Number(options.cpus);
  const memory = options.memory === undefined ? file['memory_size'] : bytesOf(options.memory);
  if (cpus === undefined) throw usage('--cpus is missing');
  if (memory === undefined) throw usage('--memory is missing');
  const qemu = options.qemu ?? file['qemu_version'] ?? null;
  const cpuType = options.cpuType ?? file['vcpu_type'] ?? null;
  // A file with the image's hash is a host's whole configuration. There, a verifier takes a missing field for false.
  const isWhole = file['os_image_hash'] !== undefined;
  const isHotplugAssumed = !isWhole && file['hotplug_off'] === undefined;
  const isOldVmm = options.configIdVersion === '2';
  const assumesHotplugOff = isHotplugAssumed && !isOldVmm;
  const fields = {
    guest_features: launchFeatures(hasSecureTsc ?? false),
    hotplug_off: assumesHotplugOff,
    ...file,
    cpu_count: cpus,
    vcpus: cpus,
    memory_size: memory,
    qemu_version: qemu ?? DEFAULT_QEMU,
    vcpu_type: cpuType ?? DEFAULT_CPU_TYPE,
  };
  const vmConfig = vmConfigFields(JSON.stringify(fields));
  return {
    vmConfig,
    withHotplug: assumesHotplugOff ? vmConfigFields(JSON.stringify({ ...fields, hotplug_off: false })) : null,
    hasGpus: vmConfig.has('num_gpus') && vmConfig.integer('num_gpus', 0xffff) > 0,
    assumed: {
      tdx: [
        ...(qemu === null ? [`a TDX host runs QEMU ${DEFAULT_QEMU} (--qemu)`] : []),
        ...(isHotplugAssumed ? [isOldVmm ? HOTPLUG : NO_HOTPLUG] : []),
      ],
      snp: [
        ...(cpuType === null ? [`an SEV-SNP guest has processors of type ${DEFAULT_CPU_TYPE} (--cpu-type)`] : []),
        ...(hasSecureTsc === null && file['guest_features'] === undefined ? [NO_SECURE_TSC] : []),
      ],
    },
  };
}

/** An unknown field is an error: it may be a misspelt one, or a new one that is measured. */
async function readVmConfig(path: string): Promise<Readonly<Record<string, unknown>>> {
  const bytes = await readWholeFile(path, MAX_FILE_BYTES);
  const document = readNamed(path, () => readJson(bytes));
  if (!isJsonObject(document)) throw usage(`${path} is not a JSON object`);
  const file = Object.fromEntries(Object.entries(document).filter(([, value]) => value !== null));
  for (const key of Object.keys(file))
    readNamed(`${path}: the field ${JSON.stringify(key)}`, () => readEnum(key, FIELDS));
  // On SEV-SNP hosts, this text has the type and the features of the processors.
  const text = new JsonFields(file, path, usage).optionalString('sev_snp_measurement') ?? '{}';
  const snp = readNamed(`${path}: sev_snp_measurement`, () => parseBoundedJson(text));
  return { ...(isJsonObject(snp) ? snp : {}), ...file };
}

function bytesOf(size: string): number {
  const [, count = '', unit = ''] = /^(\d{1,15})([KMGT]?)$/i.exec(size) ?? [];
  if (count === '') throw usage('--memory is not a size, such as 4G or 2048M');
  return Number(count) * 1024 ** UNITS.indexOf(unit.toUpperCase());
}
