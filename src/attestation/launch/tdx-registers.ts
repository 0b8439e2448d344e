import type { JsonFields } from '../../lib/encoding/json-fields.ts';
import { QEMU_9_1, qemuVersionOf } from './qemu-version.ts';
import { registerOf, sha384 } from './sha384.ts';
import { tdHob } from './td-hob.ts';
import type { TdxImage } from './tdx-document.ts';

/** Digests of the three files with ACPI tables that QEMU gives the firmware, 48 bytes each. */
export interface AcpiDigests {
  readonly loader: Uint8Array;
  readonly rsdp: Uint8Array;
  readonly tables: Uint8Array;
}

/** Launch measurements of a TDX guest, 48 bytes each. */
export interface TdxRegisters {
  readonly mrtd: Uint8Array;
  readonly rtmr0: Uint8Array;
  readonly rtmr1: Uint8Array;
  readonly rtmr2: Uint8Array;
}

/** The part of a machine's shape that decides about its registers beside the ACPI tables. */
export interface TdxMachine {
  /** In bytes. */
  readonly memorySize: number;
  readonly mrtd: keyof TdxImage['mrtd'];
  /** False where QEMU leaves the kernel header of a confidential guest as it is. */
  readonly patchesKernel: boolean;
}

const UNPATCHED_KERNEL_SINCE = 10_002;
const MAX_MEMORY = 2 ** 50;

const constant = (digest: string): Uint8Array => new Uint8Array(Buffer.from(digest, 'hex'));
const ascii = (text: string): Uint8Array => sha384(Buffer.from(text, 'latin1'));
const SEPARATOR = sha384(new Uint8Array(4));
const FIRMWARE_VOLUME = constant(
  '344bc51c980ba621aaa00da3ed7436f7d6e549197dfe699515dfa2c6583d95e6412af21c097d473155875ffd561d6790',
);
const FIRST_BOOT_OPTION = constant(
  '23ada07f5261f12f34a0bd8e46760962d6b4d576a416f1fea1c64bc656b1d28eacf7047ae6e967c58fd2a98bfa74c298',
);
const GLOBAL_VARIABLES = constant('61dfe48bca93d211aa0d00e098032b8c');
const SECURITY_DATABASE = constant('cbb219d73a3d9645a3bcdad00e67656f');
/** Secure boot is off in every image, so these variables are empty. */
const SECURE_BOOT = [
  variable(GLOBAL_VARIABLES, 'SecureBoot'),
  variable(GLOBAL_VARIABLES, 'PK'),
  variable(GLOBAL_VARIABLES, 'KEK'),
  variable(SECURITY_DATABASE, 'db'),
  variable(SECURITY_DATABASE, 'dbx'),
];

/**
 * Reads `memory_size`, `qemu_version` and `qemu_single_pass_add_pages` (notes/image-measurement.md section 2.3).
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function tdxMachineOf(vmConfig: JsonFields): TdxMachine {
  const memorySize = vmConfig.integer('memory_size', MAX_MEMORY);
  const qemu = qemuVersionOf(vmConfig);
  // The name of the setting says the opposite of what it does.
  const isTwoPass = vmConfig.boolean('qemu_single_pass_add_pages', qemu < QEMU_9_1);
  return { memorySize, mrtd: isTwoPass ? 'twoPass' : 'singlePass', patchesKernel: qemu < UNPATCHED_KERNEL_SINCE };
}

/**
 * The measurements of an image on a machine, event by event (notes/image-measurement.md sections 2.5 and 2.6).
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE when the machine has too little memory
 */
export function tdxRegisters(image: TdxImage, machine: TdxMachine, acpi: AcpiDigests): TdxRegisters {
  const [rtmr0, rtmr1, rtmr2] = bootDigests(image, machine, acpi);
  return {
    mrtd: image.mrtd[machine.mrtd],
    rtmr0: registerOf(rtmr0),
    rtmr1: registerOf(rtmr1),
    rtmr2: registerOf(rtmr2),
  };
}

type Digests = readonly Uint8Array[];

/** The digests that the firmware extends into RTMR0, RTMR1 and RTMR2, in order. @throws as `tdxRegisters` */
export function bootDigests(
  image: TdxImage,
  machine: TdxMachine,
  acpi: AcpiDigests,
): readonly [Digests, Digests, Digests] {
  const hob = sha384(tdHob(image.memory, machine.memorySize));
  return [
    [
      hob,
      FIRMWARE_VOLUME,
      ...SECURE_BOOT,
      SEPARATOR,
      acpi.loader,
      acpi.rsdp,
      acpi.tables,
      sha384(new Uint8Array(2)),
      FIRST_BOOT_OPTION,
    ],
    kernelEvents(measuredKernel(image, machine)),
    [image.commandLine, image.initrd],
  ];
}

/** The kernel digest of an image that was measured for the memory size of this machine. */
export function measuredKernel({ kernel, unpatchedKernel = kernel }: TdxImage, machine: TdxMachine): Uint8Array {
  return machine.patchesKernel ? kernel : unpatchedKernel;
}

/** RTMR1 of a machine that boots the kernel with this digest. */
export function kernelRegister(kernel: Uint8Array): Uint8Array {
  return registerOf(kernelEvents(kernel));
}

function kernelEvents(kernel: Uint8Array): Digests {
  return [
    kernel,
    ascii('Calling EFI Application from Boot Option'),
    SEPARATOR,
    ascii('Exit Boot Services Invocation'),
    ascii('Exit Boot Services Returned with Success'),
  ];
}

/** Digest of an empty EFI variable. */
function variable(guid: Uint8Array, name: string): Uint8Array {
  const lengths = new Uint8Array(16);
  lengths[0] = name.length;
  const utf16 = Uint8Array.from([...name].flatMap((letter) => [letter.charCodeAt(0), 0]));
  return sha384(guid, lengths, utf16);
}
