import { request as overHttp } from 'node:http';
import { request as overHttps, type RequestOptions } from 'node:https';

/** A listener and what is sent to it with every request. `protocol: 'https:'` chooses TLS. */
export type Place = RequestOptions;

export interface Sent {
  readonly status: number;
  readonly text: string;
  /** Empty unless the answer is JSON. */
  readonly json: Record<string, unknown>;
}

/** Sends the target byte for byte, which clients that take a URL do not. It is a GET when `body` is null. */
export function send(place: Place, target: string, body: string | Buffer | null = '{}', headers = {}): Promise<Sent> {
  const method = body === null ? 'GET' : 'POST';
  const options = { host: '127.0.0.1', agent: false, rejectUnauthorized: false, method, path: target, ...place };
  return new Promise((resolve, reject) => {
    const request = place.protocol === 'https:' ? overHttps : overHttp;
    request({ ...options, headers: { ...place.headers, ...headers } }, (response) => {
      response.toArray().then((chunks) => {
        const text = Buffer.concat(chunks).toString();
        const json = response.headers['content-type'] === 'application/json' ? JSON.parse(text) : null;
        return resolve({ status: response.statusCode ?? 0, text, json: json ?? {} });
      }, reject);
    })
      .once('error', reject)
      .end(body ?? undefined);
  });
}
