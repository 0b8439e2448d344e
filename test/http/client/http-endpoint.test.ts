import { expect, it } from 'vitest';
import { httpEndpoint } from '../../../src/http/client/http-endpoint.ts';

it.each([
  ['http://10.0.2.2:12000', 'http://10.0.2.2:12000'],
  ['http://10.0.2.2:12000/api/', 'http://10.0.2.2:12000/api'],
  ['http://127.0.0.1/containers/db/stop?t=0&', 'http://127.0.0.1/containers/db/stop'],
  ['http://127.0.0.1/containers/db/stop#', 'http://127.0.0.1/containers/db/stop'],
])('paths follow that of the address, whatever whoever wrote it adds: %s', (address, origin) => {
  expect(httpEndpoint(address, null).origin).toBe(origin);
});
