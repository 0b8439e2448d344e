// The product writes these two extensions and never reads them, so tests read them with a library.
import { decode } from '@msgpack/msgpack';
import { z } from 'zod';
import { readDer, TAG } from '../../../src/lib/encoding/der.ts';
import type { AppInfo } from '../../../src/lib/x509/app-info-extension.ts';
import type { Certificate } from '../../../src/lib/x509/certificate.ts';
import { DSTACK_OID } from '../../../src/lib/x509/oids.ts';

const bin = z.instanceof(Uint8Array).transform((bytes) => Uint8Array.from(bytes));
const ARRAY_OF_NINE = z.tuple([bin, bin, bin, bin, bin, bin, bin, bin, z.array(bin).nullable()]);

export function readAppId(certificate: Certificate): Uint8Array | null {
  return payload(certificate, DSTACK_OID.appId);
}

export function readAppInfo(certificate: Certificate): AppInfo | null {
  const bytes = payload(certificate, DSTACK_OID.appInfo);
  if (bytes === null) return null;
  const [
    appId,
    composeHash,
    instanceId,
    deviceId,
    mrSystem,
    mrAggregated,
    osImageHash,
    keyProviderInfo,
    initScriptHashes,
  ] = ARRAY_OF_NINE.parse(decode(bytes));
  return {
    appId,
    composeHash,
    instanceId,
    deviceId,
    mrSystem,
    mrAggregated,
    osImageHash,
    keyProviderInfo,
    initScriptHashes,
  };
}

function payload(certificate: Certificate, oid: string): Uint8Array | null {
  const extension = certificate.extensions.get(oid);
  return extension === undefined ? null : readDer(extension.value, TAG.octetString).value;
}
