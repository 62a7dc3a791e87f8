import { expect, test } from '@jest/globals';
import { pino } from 'pino';
import type { Caller } from '../access/caller.js';
import { EventHub } from '../events/event-hub.js';
import type { ThisMember } from '../member/this-member.js';
import { OperationsService } from './operations.service.js';

test('while an operation must be alone clients can begin tokens only', async () => {
  const operations = new OperationsService(new EventHub(() => 'one'), () => 'one', pino({ level: 'silent' }), { id: 1 } as ThisMember);
  const client = { identity: { kind: 'unix' }, requestor: { protocol: 'unix', username: 'root' }, project: 'default' } as unknown as Caller;
  let end = (): void => undefined;
  const run = (): Promise<void> => new Promise((resolve) => (end = resolve));
  const joining = operations.begin(client, { description: 'Joining cluster', project: '', run });
  operations.refuseBeside(joining);
  const begin = (): unknown =>
    operations.begin(client, { description: 'Creating instance', project: 'default', run: async () => undefined });
  expect(begin).toThrow('This server is running "Joining cluster". Try again when it has finished');
  operations.begin(client, { class: 'token', description: 'Token', project: '', run: async () => undefined });
  operations.begin(undefined, { description: 'Expiring', project: '', run: async () => undefined });
  end();
  await joining.done;
  expect(begin).not.toThrow();
});
