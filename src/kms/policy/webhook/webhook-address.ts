import { unescape } from 'node:querystring';
import { addressOf } from '../../../http/client/failures.ts';

/** Address of a policy service. Keeps the secrets of its URL out of logs. */
export interface WebhookAddress {
  /** URL of `path` below the base, or of the base itself for "". Its query may hold a token: do not log it. */
  url(path: string): string;
  /** The same URL for a log, without secrets. */
  shownUrl(path: string): string;
  /** User and password of the URL, as a header; nothing without. */
  readonly headers: Readonly<Record<string, string>>;
  /** `text` without the secrets of the URL, which a response may quote. */
  redact(text: string): string;
}

export function webhookAddress(configured: string): WebhookAddress {
  const base = new URL(configured);
  const [user, password] = [unescape(base.username), unescape(base.password)];
  const credentials = Buffer.from(`${user}:${password}`).toString('base64');
  const hasCredentials = base.username !== '' || base.password !== '';
  const secrets = [
    base.search.slice(1),
    ...base.searchParams.values(),
    ...(hasCredentials ? [credentials, password, base.password, user, base.username] : []),
  ].filter((text) => text !== '');
  base.username = '';
  base.password = '';
  const url = (path: string): string => {
    if (path === '') return base.href;
    const below = new URL(base);
    below.pathname = `${base.pathname.replace(/\/$/, '')}/${path}`;
    return below.href;
  };
  return {
    url,
    shownUrl: (path) => addressOf(url(path)),
    headers: hasCredentials ? { authorization: `Basic ${credentials}` } : {},
    redact: (text) => secrets.reduce((rest, secret) => rest.replaceAll(secret, '…'), text),
  };
}
