import { expect, it } from 'vitest';
import { AddressOrder } from '../../../src/http/client/address-order.ts';

const [A, B, C] = ['10.0.0.1', '10.0.0.2', '10.0.0.3'] as const;

it('alternates between the families, beginning as the resolver does', () => {
  expect(new AddressOrder().arrange(['::1', '::2', A, B, C, A])).toEqual(['::1', A, '::2', B, C]);
  expect(new AddressOrder().arrange([A, B, C, '::1'])).toEqual([A, '::1', B, C]);
});

it('puts the address that worked first, however the name server rotates them', () => {
  const order = new AddressOrder();
  order.arrange([A, B, C]);
  order.prefer(B);
  expect(order.arrange([C, A, B])[0]).toBe(B);
});

it('reaches every address when each one fails in its turn', () => {
  const order = new AddressOrder();
  const tried = [1, 2, 3].map(() => {
    const [first = ''] = order.arrange([A, B, C]);
    order.prefer(first);
    order.avoid(first);
    return first;
  });
  expect(tried).toEqual([A, B, C]);
});

it('drops an address that the name has lost, even if it works', () => {
  const order = new AddressOrder();
  order.arrange([A]);
  order.prefer(A);
  expect(order.arrange([B])).toEqual([B]);
  order.prefer(A);
  expect(order.arrange([B])).toEqual([B]);
});
