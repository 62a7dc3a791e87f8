import { expect, test } from '@jest/globals';
import type { ApplyObject } from '@incus/api/server/apply.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { oneOffOf } from './one-off.js';

test('a one-off container gets no routes of its service, not even with its ports', async () => {
  const post = async (_path: string, { objects: [body] }: { objects: object[] }) => ({
    envelope: { metadata: { changes: [{ steps: [{ type: 'send', body }] }] } },
  });
  const routes = { 'ingress.routes': 'shop.localhost', 'ingress.routes.shop.localhost.password': 'ann:a' };
  const service: Partial<ApplyObject> = { name: 'web', config: { ...routes, 'user.a': 'b' }, devices: {} };
  const { config } = await oneOffOf({ post } as unknown as IncusClient, service as ApplyObject, true);
  expect([Object.keys(config).filter((key) => key.startsWith('ingress.')), config['user.a']]).toEqual([[], 'b']);
});
