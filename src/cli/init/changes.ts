import { isDeepStrictEqual } from 'node:util';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import type { ComposeSource } from '../shared/compose/docker-compose.ts';
import type { Members, Previous } from '../shared/project/manifest.ts';

const MAX_PATHS = 8;

/** A line for each change. Scripts and the Compose file are not quoted: they may hold a password. */
export function manifestChanges(previous: Previous, members: Members, compose: ComposeSource): string[] {
  const { docker_compose_file: oldText, ...before } = previous.members;
  const { docker_compose_file: newText, ...after } = members;
  const lines = memberChanges(before, after);
  if (oldText === newText) return lines.length > 0 ? lines : ['~ only its layout, which is hashed too'];
  if (previous.compose === null) return ['~ docker_compose_file', ...lines];
  const paths = changedPaths(previous.compose.document, compose.document, []);
  const where = paths.slice(0, MAX_PATHS).join(', ') + (paths.length > MAX_PATHS ? ', …' : '');
  return [`~ docker_compose_file: ${where || 'comments or layout'}`, ...lines];
}

/** `+` added, `-` removed, `~` changed. Lists of texts are compared item by item. */
export function memberChanges(before: Members, after: Members): string[] {
  return keysOf(before, after).flatMap((key) => {
    const [old, now] = [before[key], after[key]];
    if (isDeepStrictEqual(old, now)) return [];
    if (isTextList(old) && isTextList(now)) {
      const only = (sign: string, these: readonly string[] = [], others: readonly string[] = []): string[] =>
        these.filter((item) => !others.includes(item)).map((item) => `${sign} ${key} ${shortened(item)}`);
      if (!key.endsWith('script')) return [...only('-', old, now), ...only('+', now, old)];
    }
    if (old === undefined) return [`+ ${key}${shown(now)}`];
    if (now === undefined) return [`- ${key}${shown(old)}`];
    return [shown(old) && shown(now) ? `~ ${key}${shown(old)} ->${shown(now)}` : `~ ${key}`];
  });
}

const keysOf = (a: Members, b: Members): string[] => [...new Set([...Object.keys(a), ...Object.keys(b)])].toSorted();

const isTextList = (value: unknown): value is readonly string[] | undefined =>
  value === undefined || (Array.isArray(value) && value.every((item) => typeof item === 'string'));

/** All CA keys begin alike, so their ends tell them apart. */
const shortened = (text: string): string => (/^[0-9a-f]{65,}$/i.test(text) ? `…${text.slice(-16)}` : text);

function shown(value: unknown): string {
  const isWord = typeof value === 'string' ? /^[\w.-]{1,256}$/.test(value) : typeof value !== 'object';
  return isWord ? ` ${shortened(String(value))}` : '';
}

function changedPaths(before: unknown, after: unknown, path: readonly string[]): string[] {
  if (isDeepStrictEqual(before, after)) return [];
  if (path.length === 3 || !isJsonObject(before) || !isJsonObject(after)) return [path.join('.')];
  return keysOf(before, after).flatMap((key) => changedPaths(before[key], after[key], [...path, key]));
}
