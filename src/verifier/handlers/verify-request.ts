import type { VerifyRequest } from '../../../gen/dstack/verifier/v1/verifier_pb.ts';
import { bytesOfText } from '../../attestation/forms/byte-text.ts';
import { parseExpectFile } from '../../attestation/verdict/expect-file.ts';
import type { Expected } from '../../attestation/verdict/options.ts';
import { withPublished } from '../../attestation/verdict/published.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import type { Demands } from '../judge.ts';

/** @throws ServiceError INVALID_ARGUMENT */
export function evidenceOf({ evidence, evidenceText }: VerifyRequest): Uint8Array {
  if ((evidence.length === 0) === (evidenceText === '')) throw invalidArgument('give either evidence or evidence_text');
  return evidenceText === '' ? evidence : Buffer.from(evidenceText);
}

/** Passes on every field that is present, also an empty one, which the verdict refuses. @throws VerifyInputError */
export function demandsOf(request: VerifyRequest): Demands {
  const { expectFile, serverCertificate, accept, gpuTolerate } = request;
  const given = expectedOf(request);
  return {
    expected:
      expectFile === undefined
        ? given
        : withPublished(parseExpectFile(expectFile, 'expect_file'), given, given.gpus ?? null),
    ...(serverCertificate === undefined ? {} : { serverCertificate: certificateOf(serverCertificate) }),
    accept,
    gpuTolerate,
  };
}

function expectedOf(request: VerifyRequest): Expected {
  const { challenge, reportData, appId, composeHash, osImageHash, gpus, connection } = request;
  const values = {
    challenge,
    reportData,
    appId,
    composeHash,
    composeHashes: request.composeHashes?.anyOf,
    osImageHash,
    osImages: request.osImages?.anyOf,
    kmsRoots: request.kmsRoots?.anyOf,
    devices: request.devices?.anyOf,
    mrAggregated: request.mrAggregated?.anyOf,
    platforms: request.platforms?.anyOf,
    gcpProjects: request.gcpProjects?.anyOf,
    minimumTcbEvaluationNumber: request.minimumTcbEvaluationNumber,
    gpus,
    connection: connection || undefined,
  } satisfies Record<Exclude<keyof Expected, 'strict' | 'accept'>, unknown>;
  return Object.fromEntries(Object.entries(values).filter(([, value]) => value !== undefined));
}

function certificateOf(text: string): Uint8Array {
  const bytes = text.includes('-----BEGIN') ? Buffer.from(text) : bytesOfText(text);
  if (bytes === null) throw invalidArgument('server_certificate is neither PEM, nor DER in hex or base64');
  return bytes;
}
