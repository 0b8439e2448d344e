import { describe, expect, it } from 'vitest';
import { seal } from '../../src/lib/crypto/sealed-env/cipher.ts';
import { encodeEnvelope, type SealedEpochs } from '../../src/lib/crypto/sealed-env/envelope.ts';
import { x25519PublicKey } from '../../src/lib/crypto/x25519.ts';
import { createKeysOfEpochs, type EpochKeys } from '../../src/guest-agent/epoch-keys.ts';
import { openSealedEnv } from '../../src/guest-agent/sealed-env.ts';

const SECRET = '07'.repeat(32);

/** An instance at root 5, whose keys under `root` were `secret`. */
async function opened(file: Uint8Array | string, secret = SECRET, root = 3): Promise<Record<string, string>> {
  const keysOf = (rootEpoch: number): EpochKeys => {
    const key = rootEpoch === root ? Buffer.from(secret, 'hex') : Buffer.alloc(32, 0x55);
    return { rootEpoch, sealedEnvKey: key, envCryptKey: key, diskCryptKey: key, k256Key: key, k256Signature: key };
  };
  const variables = await openSealedEnv(Buffer.from(file), {
    keys: keysOf(5),
    keysOfEpochs: async ({ rootEpoch }) => keysOf(rootEpoch),
    compose: { allowedEnvs: ['MESSAGE', 'FOO', 'PORT: int(1..=1024)?'] },
  });
  return Object.fromEntries(variables);
}

const envelope = (root_epoch: number, enc: string, ciphertext: string): string =>
  JSON.stringify({ version: 1, root_epoch, app_epoch: 0, enc, ciphertext });

it('opens the vectors of notes/epochs.md section 16', async () => {
  const js = envelope(
    3,
    'UDky3L18JX+ER+SvKjS84lCImL7hB1c384BHvYD5Y3M=',
    'kocgwHn2LYl16jj08iIT5e7BjaOtqDlDYBuFAJLa81MF4Gg9fnvSBqQteSGSLNWP3vKt2W6FOv9mMqJlHchFoioP',
  );
  const python = envelope(
    3,
    '8PU8Zzkd7dsVGa48MjwyOEchWjKTI1s1lbDcm03Wj2I=',
    'V4xHwrD3JYdRHJNMRCT10xSoEpMEOO8KXNuI8SQz49u1CraXsBSoIpDUAgajkIRqPSgwMfNL5ONyRtx8kQ10gDe6XGRsugFOMRxHTQ==',
  );
  const fixed = envelope(
    0,
    'EyxEK+AQ+9V+cmAzKKp25x/MwVA6riGTJ9FNnJmT9HI=',
    'bVCV81KYAjeO3zpel8y0H0Ov/Uq6w5S+1BwONAwOkdeXjm5QJvhMRg39ArClTsW5g0QnmyH3Sqoa',
  );
  expect(await opened(js)).toEqual({ MESSAGE: 'Hello 世界' });
  expect(await opened(python)).toEqual({ MESSAGE: 'Hello 世界' });
  expect(await opened(fixed, '533c86d264e22326e86440d57c5798cd642912731fd7ab7f8c2e21e66665b839', 0)).toEqual({
    FOO: 'bar baz',
  });
});

const content = (key: string, value: unknown): string => JSON.stringify({ env: [{ key, value }] });

describe.each<[string, SealedEpochs | null]>([
  ['SealedEnv', { rootEpoch: 3, appEpoch: 0 }],
  ['the legacy format', null],
])('%s', (_name, epochs) => {
  const publicKey = x25519PublicKey(Buffer.from(SECRET, 'hex'));
  const sealed = async (text: string) => encodeEnvelope(await seal(Buffer.from(text), { publicKey, epochs }));

  it('opens two rotations later, but not with other keys or any changed byte', async () => {
    const file = await sealed(content('FOO', 'bar'));
    expect(await opened(file)).toEqual({ FOO: 'bar' });
    await expect(opened(file, '11'.repeat(32))).rejects.toThrow('another application');
    for (const [at, byte] of file.entries())
      for (const bit of [1, 0x80])
        await expect(opened(file.with(at, byte ^ bit))).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  });

  it.each([
    ['sets LD_PRELOAD, which allowed_envs', content('LD_PRELOAD', 'hunter2')],
    ['has a name that', content('FOO=hunter2', '')],
    ['contains NUL', content('FOO', 'hunter2\0')],
    ['longer than', content('FOO', 'hunter2'.repeat(20_000))],
    ['invalid content', content('FOO', ['hunter2'])],
    ['not JSON', 'hunter2'],
  ])('refuses without quoting the value: %s', async (reason, text) => {
    const message = await opened(await sealed(text)).catch(String);
    expect(message).toContain(reason);
    expect(message).not.toContain('hunter2');
  });
});

it.each([
  ['empty', ''],
  ['plain text', 'FOO=bar'],
  ['version', '{"version":2}'],
  ['does not decrypt', '00'.repeat(80)],
  ['larger than', '00'.repeat(500_000)],
])('names what is wrong with a file: %s', async (reason, file) => {
  await expect(opened(file)).rejects.toThrow(reason);
});

describe('after a boot flow that wrote no sealed_env_key', () => {
  const key = Buffer.from(SECRET, 'hex');
  const boot = { envCryptKey: key, diskCryptKey: key, k256Key: key, k256Signature: key };
  async function open(fromKms: EpochKeys): Promise<unknown> {
    const to = { publicKey: x25519PublicKey(key), epochs: { rootEpoch: 0, appEpoch: 0 } };
    const file = encodeEnvelope(await seal(Buffer.from(content('FOO', 'bar')), to));
    const keysOfEpochs = createKeysOfEpochs(boot, async () => fromKms);
    return Object.fromEntries(
      await openSealedEnv(file, { keys: boot, keysOfEpochs, compose: { allowedEnvs: ['FOO'] } }),
    );
  }

  it('asks the KMS for it', async () => {
    expect(await open({ ...boot, sealedEnvKey: key })).toEqual({ FOO: 'bar' });
  });

  it('names --legacy if the KMS has none either', async () => {
    await expect(open(boot)).rejects.toThrow('seal with --legacy');
  });
});

it('opens a value only if it meets its rule', async () => {
  const withPort = async (value: string) => {
    const to = { publicKey: x25519PublicKey(Buffer.from(SECRET, 'hex')), epochs: null };
    return opened(encodeEnvelope(await seal(Buffer.from(content('PORT', value)), to)));
  };
  expect(await withPort('1024')).toEqual({ PORT: '1024' });
  await expect(withPort('1025')).rejects.toThrow('has a value of PORT that breaks the rule');
});
