/** The events of upstream's boot flow, in any release (notes/attestation.md section 2.4). */
export const BOOT_EVENT_NAMES = [
  'system-preparing',
  'app-id',
  'compose-hash',
  'init-script-hash',
  'gpu-policy-hash',
  'gpu-attestation',
  'instance-id',
  'boot-mr-done',
  'mr-kms',
  'os-image-hash',
  'key-provider',
  'app-epoch',
  'storage-fs',
  'storage-encrypted',
  'system-ready',
] as const;

export type BootEventName = (typeof BOOT_EVENT_NAMES)[number];

export const isBootEvent = (name: string): name is BootEventName => BOOT_EVENT_NAMES.some((one) => one === name);
