import { Agent, request } from 'undici';

export interface AdminAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly text: string;
  json(): Record<string, unknown>;
}

/**
 * `POST /prpc/Admin.<method>?json`.
 * @param address path of a unix socket, or the number of a port of this machine
 */
export async function callAdmin(
  address: string | number,
  method: string,
  message: object = {},
  headers: Readonly<Record<string, string>> = {},
): Promise<AdminAnswer> {
  const dispatcher = new Agent(typeof address === 'string' ? { connect: { socketPath: address } } : {});
  const origin = typeof address === 'string' ? 'http://localhost' : `http://127.0.0.1:${address}`;
  try {
    const answer = await request(`${origin}/prpc/Admin.${method}?json`, {
      dispatcher,
      method: 'POST',
      headers: { 'content-type': 'application/json', ...headers },
      body: JSON.stringify(message),
    });
    const text = await answer.body.text();
    return {
      status: answer.statusCode,
      headers: answer.headers,
      text,
      json: () => JSON.parse(text) as Record<string, unknown>,
    };
  } finally {
    await dispatcher.close();
  }
}

/** As `dstack kms handover`, for a KMS with the socket of its workspace. */
export async function openWindow({ directory }: { readonly directory: string }): Promise<void> {
  const { status } = await callAdmin(`${directory}/admin.sock`, 'SetHandoverWindow', { seconds: 3600 });
  if (status !== 200) throw new Error(`the window did not open: ${status}`);
}
