import { createHash } from 'node:crypto';

const named = (algorithm: 'sha256' | 'sha384', text: string): Uint8Array =>
  new Uint8Array(createHash(algorithm).update(`dstack-node development ${text}`).digest());

/** Properties of the simulated TDX machine that do not depend on a seed. */
export const DEVELOPMENT_MACHINE = {
  /** No Intel processor has this value. */
  fmspc: Uint8Array.of(0xd5, 0xd5, 0xd5, 0xd5, 0xd5, 0xd5),
  pceId: Uint8Array.of(0, 0),
  cpuSvn: new Uint8Array(16).fill(3),
  pceSvn: 13,
  /** Byte 1 is 0, so that verifiers look for no separate TDX module identity (notes/attestation.md section 6.3, step 11). */
  teeTcbSvn: Uint8Array.of(3, 0, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0),
  /** Stand-in for the TDX module's measurement. */
  mrSeam: named('sha384', 'TDX module'),
  quotingEnclave: {
    mrEnclave: named('sha256', 'quoting enclave'),
    /** Not Intel's signer. */
    mrSigner: named('sha256', 'quoting enclave signer'),
    isvProdId: 2,
    isvSvn: 4,
  },
} as const;
