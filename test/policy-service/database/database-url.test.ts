import { expect, it } from 'vitest';
import {
  isDatabaseUrl,
  readDatabaseUrl,
  resolveDatabaseUrl,
} from '../../../src/policy-service/database/database-url.ts';
import { FormatError, tryRead } from '../../../src/lib/errors/format-error.ts';

it.each([
  ['postgresql://db.example.com/policy', [['db.example.com', 5432, true]]],
  ['postgres://127.0.0.1:6000/policy', [['127.0.0.1', 6000, false]]],
  ['postgresql://localhost/policy?sslmode=verify-full', [['localhost', 5432, true]]],
  ['postgresql://[::1]:7/policy?sslmode=disable', [['::1', 7, false]]],
  ['postgresql:///policy?host=/run/postgresql&port=9', [['/run/postgresql', 9, false]]],
  ['postgresql://localhost.example.com/policy?sslmode=require', [['localhost.example.com', 5432, true]]],
  [
    'postgresql://127.0.0.1,10.0.0.2:1/policy',
    [
      ['127.0.0.1', 5432, false],
      ['10.0.0.2', 1, true],
    ],
  ],
])('%s has TLS unless it stays on this machine', (url, servers) => {
  expect(readDatabaseUrl(url).servers.map(({ host, port, hasTls }) => [host, port, hasTls])).toEqual(servers);
});

it.each([
  ['postgresql://db.example.com/policy?sslmode=disable', 'sslmode=verify-full'],
  ['postgresql://127.0.0.1,db.example.com/policy?sslmode=disable', 'sslmode=verify-full'],
  ['postgresql://127.0.0.1/policy?sslmode=prefer', 'sslmode=verify-full'],
  ['postgresql://db.example.com/policy?target_session_attrs=any', 'standby'],
  ['postgresql://127.0.0.1/policy?host=db.example.com', 'unix socket'],
  ['postgresql://db.example.com/policy?options=-csearch_path=other', 'only these parameters'],
  ['postgresql://db.example.com:0/policy', 'port'],
  ['postgresql://db.example.com', 'such as'],
  ['mysql://db.example.com/policy', 'such as'],
  ['postgresql://db.example.com/a%00b', 'escape'],
])('%s is refused', (url, cause) => {
  expect(isDatabaseUrl(url)).toBe(true);
  expect(() => readDatabaseUrl(url)).toThrow(cause);
});

it.each([
  'postgresql://alice:hunter2@db.example.com/policy',
  'postgresql://alice%3Ahunter2@db.example.com/policy',
  'postgresql://alice:a/b?hunter2@db.example.com/policy',
  'postgresql://db.example.com/policy?password=hunter2',
  'postgresql:/alice:hunter2@db.example.com/policy',
  ' postgresql://alice:hunter2@db.example.com/policy',
  'jdbc:postgresql://db.example.com/policy?password=hunter2',
  'host=db.example.com password=hunter2',
])('a password is refused, and is not quoted (%#)', (url) => {
  expect(isDatabaseUrl(url)).toBe(true);
  expect(() => readDatabaseUrl(url)).toThrow(FormatError);
  expect(() => readDatabaseUrl(url)).not.toThrow('hunter2');
});

it('the name of a file is no URL', () => {
  for (const path of ['policy.json', '/etc/postgresql/policy.json', 'postgres.json', 'a:b.json'])
    expect(isDatabaseUrl(path)).toBe(false);
});

it('a relative path starts at the folder of fleet.toml', () => {
  const url = resolveDatabaseUrl('postgresql://db/policy?sslrootcert=pins.pem&sslcert=/a.pem', '/my fleet&co');
  expect(readDatabaseUrl(url).files).toEqual({ sslrootcert: '/my fleet&co/pins.pem', sslcert: '/a.pem' });
});

it('each change of one character gives an address or a FormatError, and never a remote server without TLS', () => {
  const url = 'postgresql://alice@db.example.com:5432,[2001:db8::1]/policy?sslmode=require&sslrootcert=a%20b';
  for (let at = 0; at < url.length; at++)
    for (const put of ['', ...':/@?&=%,[]# \0\né']) {
      const read = tryRead(() => readDatabaseUrl(url.slice(0, at) + put + url.slice(at + 1)));
      if (!(read instanceof FormatError)) expect(read.servers.filter(({ hasTls }) => !hasTls)).toEqual([]);
    }
});
