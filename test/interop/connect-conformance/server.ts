// The server under test: the suite's service on our listener, request handler and pipeline. The runner starts it, and
// exchanges one length-prefixed message with it over the standard streams.
import { buffer } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { anyPack } from '@bufbuild/protobuf/wkt';
import {
  ServerCompatRequestSchema,
  ServerCompatResponseSchema,
} from '../../../build/connect-conformance/connectrpc/conformance/v1/server_compat_pb.js';
import {
  ConformancePayload_RequestInfoSchema as RequestInfoSchema,
  ConformanceService,
} from '../../../build/connect-conformance/connectrpc/conformance/v1/service_pb.js';
import { ANONYMOUS } from '../../../dist/src/http/access.js';
import { callOf } from '../../../dist/src/http/call.js';
import { listenTcp } from '../../../dist/src/http/listen/tcp.js';
import { listenTls } from '../../../dist/src/http/listen/tls.js';
import { procedureName } from '../../../dist/src/http/method.js';
import { bindMethod } from '../../support/http/bindings.ts';
import { createRequestHandler } from '../../../dist/src/http/request-handler.js';
import { dictatedError } from './dictated.ts';

const { unary } = ConformanceService.method;

const binding = bindMethod(unary, (message, context) => {
  const hasDeadline = context.timeoutMs() !== undefined;
  const requestInfo = create(RequestInfoSchema, {
    requestHeaders: [...context.requestHeader].map(([name, value]) => ({ name, value: [value] })),
    requests: [anyPack(unary.input, message)],
    ...(hasDeadline ? { timeoutMs: BigInt(Math.floor(callOf(context).waitMs)) } : {}),
  });
  const {
    response,
    responseHeaders = [],
    responseTrailers = [],
    responseDelayMs = 0,
  } = message.responseDefinition ?? {};
  for (const { name, value } of responseHeaders) for (const text of value) context.responseHeader.append(name, text);
  for (const { name, value } of responseTrailers) for (const text of value) context.responseTrailer.append(name, text);
  const answer = () => {
    if (response?.case === 'error') throw dictatedError(response.value, anyPack(RequestInfoSchema, requestInfo));
    return { payload: { data: response?.value, requestInfo } };
  };
  return responseDelayMs === 0 ? answer() : delay(responseDelayMs).then(answer);
});

const wanted = fromBinary(ServerCompatRequestSchema, (await buffer(process.stdin)).subarray(4));
const handler = createRequestHandler({
  bindings: [binding],
  prpc: [],
  plain: [],
  access: new Map([[procedureName(unary), ANONYMOUS]]),
  audit: () => undefined,
  limits: { body: wanted.messageReceiveLimit },
});
const place = { host: '127.0.0.1', port: 0 };
const [cert, key] = [wanted.serverCreds?.cert, wanted.serverCreds?.key].map((pem) => new TextDecoder().decode(pem));
const { address } = wanted.useTls
  ? await listenTls(place, { cert, key, askForCertificate: wanted.clientTlsCert.length > 0 }, { handler })
  : await listenTcp(place, { handler });

const listening = toBinary(
  ServerCompatResponseSchema,
  create(ServerCompatResponseSchema, { ...address, pemCert: wanted.serverCreds?.cert }),
);
const length = Buffer.alloc(4);
length.writeUInt32BE(listening.length);
process.stdout.write(Buffer.concat([length, listening]));
