import {
  createHash,
  createHmac,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  privateDecrypt,
  publicEncrypt,
} from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { decode, encode } from 'cborg';
import { createDevelopmentNsm } from '../../../../src/simulator/nitro/development-nsm.ts';
import { bootedNitroTpmPcrs } from '../../../../src/simulator/nitro/nitro-tpm-image.ts';
import { NO_TPM_FAULTS, type TpmFaults } from './faults.ts';
import { seed } from './machine.ts';
import type { Swtpm } from './swtpm.ts';

export const CC = {
  nvUndefineSpace: 0x122,
  nvDefineSpace: 0x12a,
  createPrimary: 0x131,
  nvWrite: 0x137,
  nvRead: 0x14e,
  nvReadPublic: 0x169,
  readPublic: 0x173,
  startAuthSession: 0x176,
  getCapability: 0x17a,
  vendor: 0x2000_0001,
} as const;

const SWTPM_MAX_INDEX_BYTES = 2048;
const OAEP = { oaepHash: 'sha256', oaepLabel: Buffer.from('SECRET\0') };
const bytes = (hex: string): Buffer => Buffer.from(hex, 'hex');
const NOTHING: Buffer = Buffer.alloc(0);
const SUCCESS = bytes('80010000000a00000000');
const AUTH_FAIL = bytes('80010000000a0000098e');
const READ_PCR14_SHA384 = bytes('8001000000140000017e00000001000c03004000');
const succeeded = (response: Buffer): boolean => response.readUInt32BE(6) === 0;
const hmac = (key: Buffer, ...parts: Buffer[]): Buffer =>
  createHmac('sha512', key).update(Buffer.concat(parts)).digest();

/**
 * A proxy that makes a NitroTPM of swtpm. swtpm checks every standard command and keeps PCR 14. The proxy adds what it
 * lacks: an NV index of 8 KiB, and AWS's vendor command. To check that command's HMAC it needs the session's salt, so it
 * shows an endorsement key of its own.
 */
export class NitroTpmProxy {
  faults: TpmFaults = NO_TPM_FAULTS;
  readonly #tpm: Swtpm;
  #ek: Record<'publicKey' | 'privateKey', KeyObject> | null = null;
  #realModulus = '';
  #session = { handle: NOTHING, key: NOTHING, nonceTpm: NOTHING };
  #index = { password: NOTHING, content: NOTHING, request: NOTHING };

  constructor(tpm: Swtpm) {
    this.#tpm = tpm;
  }

  async transmit(sent: Uint8Array): Promise<Buffer> {
    const command = Buffer.from(sent);
    const code = command.readUInt32BE(6);
    if (code === this.faults.slow?.command) await delay(this.faults.slow.ms);
    switch (code) {
      case CC.readPublic:
        return this.#replaceModulus(await this.#tpm.transmit(command));
      case CC.startAuthSession:
        return this.#startSession(command);
      case CC.nvDefineSpace: {
        // Unwritten NV memory reads as ones.
        const content = Buffer.alloc(command.readUInt16BE(command.length - 2), 0xff);
        this.#index = { password: command.subarray(29, 93), content, request: NOTHING };
        command.writeUInt16BE(SWTPM_MAX_INDEX_BYTES, command.length - 2);
        return this.#tpm.transmit(command);
      }
      case CC.nvWrite:
        this.#index.request = command.subarray(24 + command.readUInt32BE(18), -2);
        return this.#tpm.transmit(command);
      case CC.nvReadPublic: {
        const response = await this.#tpm.transmit(command);
        if (succeeded(response)) response.writeUInt16BE(this.#index.content.length, 24);
        return response;
      }
      case CC.nvRead:
        return this.#read(command);
      case CC.vendor:
        if (!(await this.#isAuthorized(command))) return AUTH_FAIL;
        this.#index.content.set(this.faults.nsmAnswer ?? (await this.#attest()));
        return SUCCESS;
      default:
        return this.#tpm.transmit(command);
    }
  }

  #keys(): Record<'publicKey' | 'privateKey', KeyObject> {
    return (this.#ek ??= generateKeyPairSync('rsa', { modulusLength: 2048 }));
  }

  #replaceModulus(response: Buffer): Buffer {
    const modulus = response.subarray(12, 12 + response.readUInt16BE(10)).subarray(-256);
    this.#realModulus = modulus.toString('base64url');
    modulus.write(this.#keys().publicKey.export({ format: 'jwk' }).n ?? '', 'base64url');
    return response;
  }

  async #startSession(command: Buffer): Promise<Buffer> {
    const [nonceCaller, encrypted] = [command.subarray(20, 84), command.subarray(86, 342)];
    const salt = privateDecrypt({ key: this.#keys().privateKey, ...OAEP }, encrypted);
    const realKey = createPublicKey({ format: 'jwk', key: { kty: 'RSA', n: this.#realModulus, e: 'AQAB' } });
    encrypted.set(publicEncrypt({ key: realKey, ...OAEP }, salt));
    const response = await this.#tpm.transmit(command);
    const nonceTpm = response.subarray(16);
    const key = hmac(salt, bytes('0000000141544800'), nonceTpm, nonceCaller, bytes('00000200'));
    this.#session = { handle: response.subarray(10, 14), key, nonceTpm };
    return response;
  }

  /** swtpm checks password and length on the start of its shorter index. */
  async #read(command: Buffer): Promise<Buffer> {
    const offset = command.readUInt16BE(command.length - 2);
    command.writeUInt16BE(0, command.length - 2);
    const response = await this.#tpm.transmit(command);
    if (succeeded(response)) this.#index.content.copy(response, 16, offset, offset + response.readUInt16BE(14));
    return response;
  }

  /** Compares every byte with the command of notes/attestation.md section 1.8. */
  async #isAuthorized(command: Buffer): Promise<boolean> {
    const [index, nonceCaller] = [command.subarray(10, 14), command.subarray(28, 92)];
    const name = (await this.#tpm.transmit(Buffer.concat([bytes('80010000000e00000169'), index]))).subarray(-66);
    const cpHash = createHash('sha512').update(bytes('20000001')).update(name).update(name).digest();
    const { handle, key, nonceTpm } = this.#session;
    const mac = hmac(Buffer.concat([key, this.#index.password]), cpHash, nonceCaller, nonceTpm, bytes('01'));
    const session = [handle, bytes('0040'), nonceCaller, bytes('010040'), mac];
    return command.equals(Buffer.concat([bytes('80020000009f20000001'), index, index, bytes('00000089'), ...session]));
  }

  async #attest(): Promise<Uint8Array> {
    type Request = { Attestation: Record<'user_data' | 'nonce' | 'public_key', Uint8Array | null> };
    const { user_data: userData, nonce, public_key: publicKey } = (decode(this.#index.request) as Request).Attestation;
    const nsm = createDevelopmentNsm({
      platform: 'aws-nitro-tpm',
      seed,
      clock: () => Date.now() / 1000,
      pcrs: bootedNitroTpmPcrs().set(14, (await this.#tpm.transmit(READ_PCR14_SHA384)).subarray(-48)),
      moduleId: 'i-0123456789abcdef0-tpm0000000000000000',
      indefiniteMaps: true,
    });
    return encode({ Attestation: { document: await nsm.document({ userData, nonce, publicKey }) } });
  }
}
