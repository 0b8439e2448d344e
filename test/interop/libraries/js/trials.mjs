// Keys of sdk/typescript go into common libraries, as an application's author would pass them.
import assert from 'node:assert/strict';
import { createCipheriv, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { Writable } from 'node:stream';
import { inspect } from 'node:util';
import { DstackClient } from '@dstack/sdk';
import CryptoJS from 'crypto-js';
import express from 'express';
import session from 'express-session';
import jwt from 'jsonwebtoken';
import pg from 'pg';
import pino from 'pino';
import winston from 'winston';
import { check } from '../../check.mjs';

const client = new DstackClient(JSON.parse(readFileSync(process.env.INTEROP_SYSTEM, 'utf8')).agentSocket);
const [key, other] = [await client.getKey('shop'), await client.getKey('bank')];

await check('express-session: one application refuses the cookie of another', async () => {
  const store = new session.MemoryStore();
  const visit = async (secret, path, cookie = '') => {
    const sessions = session({ secret, store, resave: false, saveUninitialized: false });
    const server = createServer((request, response) =>
      sessions(request, response, () => {
        if (path === '/login') request.session.user = 'admin';
        response.end(request.session.user ?? 'nobody');
      }),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`, { headers: { cookie } });
    const user = await response.text();
    server.close();
    return { user, cookie: response.headers.get('set-cookie')?.split(';')[0] };
  };
  const { cookie } = await visit(key, '/login');
  assert.equal((await visit(Buffer.from(key), '/me', cookie)).user, 'admin');
  assert.equal((await visit(other, '/me', cookie)).user, 'nobody');
});

await check('jsonwebtoken signs with the bytes', () => {
  const token = jwt.sign({ sub: 'a' }, key);
  assert.equal(jwt.verify(token, Buffer.from(key)).sub, 'a');
  assert.throws(() => jwt.verify(token, other), /invalid signature/);
});

await check('crypto-js encrypts under the bytes', () => {
  const iv = CryptoJS.enc.Hex.parse('00'.repeat(16));
  const cipher = createCipheriv('aes-256-cbc', key, Buffer.alloc(16));
  const expected = Buffer.concat([cipher.update('data'), cipher.final()]).toString('base64');
  for (const secret of [key, key.key]) assert.equal(CryptoJS.AES.encrypt('data', secret, { iv }).toString(), expected);
  const encrypt = (secret) => CryptoJS.AES.encrypt('data', secret, { iv }).toString();
  const half = encrypt(CryptoJS.enc.Hex.parse(Buffer.from(key).toString('hex', 0, 16)));
  for (const part of [key.slice(0, 16), key.subarray(0, 16), key.slice().subarray(0, 16)])
    assert.equal(encrypt(part), half);
});

await check('pg gets a key in a URL only as hex', () => {
  assert.throws(() => `postgres://app:${key}@db/app`, /toString\('hex'\)/);
  assert.throws(() => `postgres://app:${client.getKey('shop')}@db/app`, /await it/);
  const text = Buffer.from(key).toString('hex');
  const { password, host } = new pg.Client(`postgres://app:${text}@db/app`);
  assert.deepEqual([password, host], [text, 'db']);
});

await check('pino and winston log no secret', async () => {
  for (const secret of [key, key.key, await client.getTlsKey(), await client.getToken('vault')]) {
    const lines = [];
    const stream = new Writable({ write: (line, _, done) => (lines.push(String(line)), done()) });
    pino({ base: null, timestamp: false }, stream).info({ secret }, 'got');
    assert.match(JSON.parse(lines[0]).secret, /unable to serialize/);
    assert.throws(() => winston.format.json().transform({ level: 'info', message: 'got', secret }, {}), /util.inspect/);
    assert.match(inspect(secret), /not shown/);
  }
});

await check('Express serves the attestation endpoint as a route, and below a path', async () => {
  const endpoint = client.attestationEndpoint();
  const server = express().all('/attestation', endpoint).use('/app/attestation', endpoint).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const ask = async (target) => {
    const response = await fetch(`http://127.0.0.1:${server.address().port}${target}`);
    return [response.status, ...Object.keys(await response.json())];
  };
  const challenge = Buffer.concat([Buffer.from('dstack/1+site/1:'), randomBytes(24)]).toString('hex');
  try {
    for (const path of ['/attestation', '/app/attestation']) {
      assert.deepEqual(await ask(`${path}?challenge=${challenge}`), [200, 'attestation', 'site']);
      assert.deepEqual(await ask(path), [200, 'attestation', 'fresh', 'age_seconds']);
      assert.deepEqual(await ask(`${path}?nonce=ab`), [400, 'error', 'code']);
    }
  } finally {
    server.close().closeAllConnections();
  }
});
