import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect, test } from '@jest/globals';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { notFound } from '@incus/base/fault.js';
import type { Store } from '@incus/db/store/store.js';
import { instanceMoved } from '../member/instance-moved.js';
import type { MemberRequest } from '../member/member-client.js';
import { operationId } from '../member/operation-id.js';
import type { Peers } from '../member/peers.js';
import type { ThisMember } from '../member/this-member.js';
import type { MemberRouter } from '../member/member-router.js';
import { RepeatedRequests } from './repeated-requests.js';

test('a repeated refresh that its member passes on is followed on the member that runs it', async () => {
  const operation = { id: operationId(2) };
  const ask = async (node: { readonly id: number }, { method }: Pick<MemberRequest, 'method'>): Promise<object> => {
    if (method === 'GET' && node.id !== 2) throw notFound('Operation not found');
    return operation;
  };
  const peers = { ask, find: (id: number) => ({ id }), ended: (node: { readonly id: number }) => ask(node, { method: 'GET' }) };
  const request = { method: 'POST', url: '/1.0/instances', headers: {}, body: { source: { type: 'copy' } } } as FastifyRequest;
  new RepeatedRequests({} as Store, { id: 3, isClustered: true } as ThisMember, peers as unknown as Peers, {} as MemberRouter).prepare(
    request,
  );
  expect(await request.caller.repeat?.(instanceMoved(), new AbortController().signal)).toBe(operation);
});

/** A request on member 3 about an instance that member 2 has now. */
function prepared(parts: object, peers: object): FastifyRequest['caller'] {
  const request = { method: 'POST', headers: {}, ...parts } as FastifyRequest;
  const store = { read: async () => ({ id: 2, name: 'two' }) } as unknown as Store;
  new RepeatedRequests(store, { id: 3, isClustered: true } as ThisMember, peers as Peers, {} as MemberRouter).prepare(request);
  return request.caller;
}

const { signal } = new AbortController();

test('an image is published by the new member of its instance, and other failures are final', async () => {
  const ask = async (node: { readonly id: number }): Promise<object> => ({ id: operationId(node.id), location: node.id });
  const peers = { ask, ended: ask, find: (id: number) => ({ id }) };
  const caller = prepared({ url: '/1.0/images?project=p', body: { source: { type: 'snapshot', name: 'c/s' } } }, peers);
  expect(await caller.repeat?.(instanceMoved(), signal)).toMatchObject({ location: 2 });
  await expect(caller.repeat?.(notFound('gone'), signal)).rejects.toThrow('gone');
});

test('a download continues with the file of the new member, and fails if that is cut off', async () => {
  const download = (error: Error, file: Readable): Promise<string> => {
    const request = { url: '/1.0/instances/c/backups', headers: { accept: 'application/octet-stream' } };
    return text(Readable.from(prepared(request, { stream: async () => file }).repeatDownload?.(error, signal) ?? []));
  };
  expect(await download(instanceMoved(), Readable.from(['a', 'b']))).toBe('ab');
  await expect(download(instanceMoved(), Readable.from(['a']).destroy())).rejects.toThrow('member "two" broke off');
  await expect(download(notFound('gone'), Readable.from(['a']))).rejects.toThrow('gone');
});

test('an upload is passed on with its headers, unless a part of it was read', async () => {
  const received: unknown[] = [];
  const forward: MemberRouter['forward'] = async (sent, _response, node) => void received.push(node.id, sent.headers, await text(sent));
  const store = { read: async () => ({ id: 2 }) } as unknown as Store;
  const repeated = new RepeatedRequests(store, {} as ThisMember, {} as Peers, { forward } as MemberRouter);
  const headers = { 'x-incus-mode': '0600' };
  const raw = Object.assign(Readable.from(['content']), { headers });
  const request = { method: 'POST', url: '/1.0/instances/c/files?path=/f', headers, raw, body: raw } as unknown as FastifyRequest;
  const reply = { hijack: () => undefined } as unknown as FastifyReply;
  await repeated.answer(request, instanceMoved(), reply);
  expect(received).toEqual([2, { 'x-incus-mode': '0600', 'x-incus-repeats': '1' }, 'content']);
  await expect(repeated.answer(request, instanceMoved(), reply)).rejects.toThrow('has moved');
});
