import { type GpuServices, publishedBody } from '../../../src/attestation/gpu/published.js';
import type { GpuQuestion } from '../../../src/attestation/gpu/options.js';
import { recordedGpuAnswer } from '../../../src/attestation/gpu/recorded-answers.js';
import { verifyGpus } from '../../../src/attestation/gpu/verify.js';
import { recordingJson } from '../../../src/attestation/recording.js';
import { type FakeServer, startFakeServer } from '../http-fake.js';
import { gpuRoots, h100, h100Answer } from './gpu-vectors.js';

/** Everything that a verdict on the H100 asks for and was recorded at that time. */
function questions(): readonly (readonly [GpuQuestion, Uint8Array])[] {
  const asked: (readonly [GpuQuestion, Uint8Array])[] = [];
  verifyGpus([h100.evidence], {
    now: h100.at,
    nonce: h100.nonce,
    roots: gpuRoots,
    answer(question) {
      const answer = h100Answer(question);
      if (answer !== null) asked.push([question, answer]);
      return answer;
    },
  });
  return asked;
}

/** NVIDIA's answers about the H100 as a recording. */
export function nvidiaRecording(): string {
  return recordingJson(questions().map(([question, answer]) => recordedGpuAnswer(question, answer)));
}

/** A server that answers as NVIDIA's do, by default about the H100. */
export async function startNvidiaServices(
  known = questions(),
): Promise<{ readonly server: FakeServer; readonly services: GpuServices }> {
  const server = await startFakeServer();
  server.respond = ({ method, url = '', headers }, response, body) => {
    const isOcsp = method === 'POST' && headers['content-type'] === 'application/ocsp-request' && url === '/ocsp';
    const found = known.find(([{ key, request }]) =>
      isOcsp ? request !== null && Buffer.from(request).toString('utf8') === body : url === `/v1/rim/${key}`,
    );
    if (found === undefined) response.writeHead(404).end();
    else response.writeHead(200).end(publishedBody(...found));
  };
  return { server, services: { rimUrl: `${server.url}/v1/rim`, ocspUrl: `${server.url}/ocsp` } };
}
