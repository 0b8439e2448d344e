// @ts-check
// Keeps calling PEER_HOST with each library, on a new connection every time, and prints `<library> got …` or `<library> failed: …`.
// Each library gets its options once, so it must follow the renewals through its copy of them.
import { setTimeout as sleep } from 'node:timers/promises';
import { mutualTls } from '@dstack/sdk';
import knex from 'knex';
import { Sequelize } from 'sequelize';
import { Agent, request } from 'undici';

const SERIAL = 'SELECT client_serial FROM pg_stat_ssl WHERE pid = pg_backend_pid()';
const { PEER_HOST: host = '', PEER_APP_ID } = process.env;
const ssl = (await mutualTls()).connectOptions([PEER_APP_ID]);

const sequelize = new Sequelize({
  dialect: 'postgres',
  host,
  username: 'orders',
  database: 'postgres',
  dialectOptions: { ssl },
  pool: { max: 1, maxUses: 1 },
  logging: false,
});
const builder = knex({
  client: 'pg',
  connection: { host, user: 'orders', database: 'postgres', ssl },
  log: { warn() {} },
});
const dispatcher = new Agent({ connect: ssl, pipelining: 0 });

const calls = {
  Sequelize: async () => (await sequelize.query(SERIAL, { plain: true }))?.['client_serial'],
  async Knex() {
    await builder.destroy();
    builder.initialize();
    return (await builder.raw(SERIAL)).rows[0].client_serial;
  },
  undici: async () => (await (await request(`https://${host}:8443`, { dispatcher })).body.text()).trim(),
};

for (;;) {
  for (const [library, call] of Object.entries(calls)) {
    const outcome = await call().then(
      (answer) => `got ${answer}`,
      (error) => `failed: ${error.message}`,
    );
    process.stdout.write(`${library} ${outcome}\n`);
  }
  await sleep(250);
}
