/** TPM 2.0 Library Part 2, as far as evidence needs it (notes/attestation.md section 1.7). */
export const TPM_CC = {
  nvUndefineSpace: 0x122,
  nvDefineSpace: 0x12a,
  createPrimary: 0x131,
  nvWrite: 0x137,
  nvRead: 0x14e,
  quote: 0x158,
  flushContext: 0x165,
  nvReadPublic: 0x169,
  readPublic: 0x173,
  startAuthSession: 0x176,
  getCapability: 0x17a,
  pcrRead: 0x17e,
  pcrExtend: 0x182,
  /** AWS's vendor command (notes/attestation.md section 1.8). */
  awsNsmRequest: 0x2000_0001,
} as const;

export type TpmCommandName = keyof typeof TPM_CC;

export const TPM_RH = { owner: 0x4000_0001, null: 0x4000_0007, endorsement: 0x4000_000b } as const;
export const TPM_RS_PW = 0x4000_0009;

export const TPM_ST = { noSessions: 0x8001, sessions: 0x8002 } as const;

export const TPM_ALG = {
  rsa: 0x0001,
  aes: 0x0006,
  sha256: 0x000b,
  sha384: 0x000c,
  sha512: 0x000d,
  null: 0x0010,
  cfb: 0x0043,
} as const;

/** TPM_RC_YIELDED, TPM_RC_TESTING and TPM_RC_RETRY: the command was not carried out and may be sent again. */
export const TPM_RC_AGAIN: ReadonlySet<number> = new Set([0x908, 0x90a, 0x922]);

export const TPM_RC = {
  nvSpace: 0x14b,
  nvDefined: 0x14c,
  /** TPM_RC_COMMAND_CODE from Linux's resource manager, not from the TPM. */
  unknownToKernel: 0x000b_0143,
} as const;
