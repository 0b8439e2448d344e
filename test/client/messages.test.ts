import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { afterAll, expect, expectTypeOf, it } from 'vitest';
import { KMS } from '../../gen/dstack/kms/v1/kms_pb.ts';
import type { FieldName, GetKeyResponse, KmsMethod, RequestOf, ResponseOf } from '../../src/client/messages.ts';
import { openPinnedKms } from '../../src/client/pinned-kms.ts';
import { readRootPin } from '../../src/client/root-pin.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { messageChain } from '../../src/lib/errors/base.ts';
import { startImpostor, withoutList } from '../support/kms/impostor.ts';
import { Replica, stopAll } from '../support/kms/replica.ts';

afterAll(stopAll);

// The lint checks the types of tests.
expectTypeOf<FieldName<GetKeyResponse>>().toEqualTypeOf<'key' | 'root_epoch' | 'app_epoch'>();
expectTypeOf<Parameters<ResponseOf<'GetKey'>['hex']>[0]>().toEqualTypeOf<'key'>();
expectTypeOf<RequestOf<'GetAppEnvEncryptPubKey'>>().toEqualTypeOf<{ readonly app_id?: string | undefined }>();
expectTypeOf<'GetMetadata'>().not.toExtend<KmsMethod>();

it('the client library loads no protobuf runtime', () => {
  const script = `
    import { registerHooks } from 'node:module';
    registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) });
    await import(${JSON.stringify(new URL('../../dist/src/client/index.js', import.meta.url).href)});`;
  const loaded = execFileSync(process.execPath, ['--input-type=module', '--eval', script], { encoding: 'utf8' });
  expect(loaded).toContain('/client/pinned-call.js');
  expect(loaded).not.toMatch(/@bufbuild|\/dist\/gen\//);
});

it('a pinned KMS gives generated messages, also with the nulls and gaps of older ones', async () => {
  const kms = await Replica.bootstrap([]);
  const caCert = readFileSync(kms.path('keys/root-ca.crt'), 'utf8');
  const older = await startImpostor(kms, withoutList(kms));
  const { signer, call } = await openPinnedKms(older.url, readRootPin(caCert));
  expect(await call(KMS.method.getMeta)).toMatchObject({ caCert, k256Pubkey: signer, replica: { rootEpoch: 0 } });

  const fields = { k256_pubkey: `0x${hex(signer)}`, earlier_k256_pubkeys: null, is_dev: null, chain_id: 8453 };
  older.forge = { GetMeta: () => ({ ...fields, bootstrap_info: { ca_pubkey: null, quote: '00' }, unknown: [null] }) };
  const meta = await call(KMS.method.getMeta);
  expect(meta).toMatchObject({ caCert: '', k256Pubkey: signer, earlierK256Pubkeys: [], isDev: false, chainId: 8453n });
  expect(meta.replica).toBeUndefined();

  older.forge = { GetMeta: () => ({ is_dev: 'a secret' }) };
  const error: unknown = await call(KMS.method.getMeta).catch((failure: unknown) => failure);
  expect(error).toMatchObject({ code: 'KMS_ANSWER_INVALID' });
  expect(messageChain(error)).not.toContain('secret');
});
