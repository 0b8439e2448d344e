import { expect, it } from 'vitest';
import { isLoopback, isLoopbackUrl } from '../../../src/lib/encoding/loopback.ts';

it.each(['localhost', '127.0.0.1', '127.8.9.10', '::1'])('%s is loopback', (host) => {
  expect(isLoopback(host)).toBe(true);
});

it.each([
  '',
  '0.0.0.0',
  '::',
  '[::1]',
  '::10',
  '128.0.0.1',
  '127.0.0.1.example.com',
  'localhost.example.com',
  'a.localhost',
])('%j is not loopback', (host) => {
  expect(isLoopback(host)).toBe(false);
});

it.each([
  ['http://localhost:8000', true],
  ['http://127.0.0.1', true],
  ['http://[::1]:8000', true],
  ['http://[::]', false],
  ['http://localhost@example.com', false],
])('the host of %s is loopback: %s', (url, expected) => {
  expect(isLoopbackUrl(new URL(url))).toBe(expected);
});
