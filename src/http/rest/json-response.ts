import type { PlainResponse } from './plain-route.ts';

/** 200 with a compact JSON body on a line of its own; never cached, since responses are evidence of the moment. */
export function jsonResponse(body: Readonly<Record<string, unknown>>): PlainResponse & { readonly body: string } {
  // The JavaScript SDK compares characters with Content-Length bytes, so nothing but ASCII is sent.
  const ascii = JSON.stringify(body).replace(
    /[\u007f-\uffff]/g,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
  return { status: 200, contentType: 'application/json', body: `${ascii}\n`, headers: { 'Cache-Control': 'no-store' } };
}

export const base64Text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');
