import { expect, test } from '@jest/globals';
import type { FastifyRequest } from 'fastify';
import { notFound } from '@incus/base/fault.js';
import type { Store } from '@incus/db/store/store.js';
import { instanceMoved } from '../member/instance-moved.js';
import type { MemberRequest } from '../member/member-client.js';
import { operationId } from '../member/operation-id.js';
import type { Peers } from '../member/peers.js';
import type { ThisMember } from '../member/this-member.js';
import { RepeatedRequests } from './repeated-requests.js';

test('a repeated refresh that its member passes on is followed on the member that runs it', async () => {
  const operation = { id: operationId(2) };
  const ask = async (node: { readonly id: number }, { method }: Pick<MemberRequest, 'method'>): Promise<object> => {
    if (method === 'GET' && node.id !== 2) throw notFound('Operation not found');
    return operation;
  };
  const peers = { ask, find: (id: number) => ({ id }), ended: (node: { readonly id: number }) => ask(node, { method: 'GET' }) };
  const request = { method: 'POST', url: '/1.0/instances', headers: {}, body: { source: { type: 'copy' } } } as FastifyRequest;
  new RepeatedRequests({} as Store, { id: 3, isClustered: true } as ThisMember, peers as unknown as Peers).prepare(request);
  expect(await request.caller.repeat?.(instanceMoved(), new AbortController().signal)).toBe(operation);
});
