import { beforeEach, expect, test } from '@jest/globals';
import { StatusCode } from '@incus/api/values/envelope.js';
import type { Event } from '@incus/api/server/event.js';
import type { Operation } from '@incus/api/server/operation.js';
import { notFound } from '@incus/base/fault.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { PeerOperations } from './peer-operations.js';

const node = { id: 3, name: 'm3' } as NodeRecord;
const operation = (id: string, code: StatusCode): Operation => ({ id, status_code: code, err: '' }) as Operation;
const event = (id: string, code: StatusCode): Event => ({ type: 'operation', timestamp: '', metadata: operation(id, code) });

let told: Record<string, string>;
let there: ReadonlyMap<string, Operation>;
let operations: PeerOperations;

beforeEach(() => {
  told = {};
  there = new Map();
  operations = new PeerOperations(
    ({ metadata }) => {
      const { id, status_code: code, err } = metadata as Operation;
      told[id] = `${code} ${err}`;
    },
    (_, id) => {
      const found = there.get(id);
      return found === undefined ? Promise.reject(notFound('Operation not found')) : Promise.resolve(found);
    },
  );
  operations.heard(node, event('ended', StatusCode.Running));
  operations.heard(node, event('ended', StatusCode.Success));
  operations.heard(node, event('open', StatusCode.Running));
});

const LOST = '400 Lost the connection to cluster member "m3": the operation may have succeeded';

test('a client that waits for an operation of a failed member gets one final event', () => {
  operations.missing(node, 4_000);
  expect(told).toEqual({});
  operations.missing(node, 5_000);
  expect(told).toEqual({ open: LOST });
  told = {};
  operations.missing(node, 6_000);
  expect(told).toEqual({});
});

test('operations that ended while a member was silent are reported when it reconnects', async () => {
  operations.heard(node, event('going on', StatusCode.Running));
  operations.heard(node, event('forgotten', StatusCode.Running));
  there = new Map([operation('open', StatusCode.Success), operation('going on', StatusCode.Running)].map((one) => [one.id, one]));
  await operations.catchUp(node);
  expect(told).toEqual({ open: '200 ', forgotten: LOST });
});
