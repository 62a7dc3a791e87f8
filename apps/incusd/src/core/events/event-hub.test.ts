import { expect, test } from '@jest/globals';
import type { Event } from '@incus/api/server/event.js';
import { EventHub, type Subscription } from './event-hub.js';

function listener(hub: EventHub, more: Partial<Subscription> = {}): string[] {
  const heard: string[] = [];
  const deliver = (event: Event): void => void heard.push((event.metadata as { readonly class: string }).class);
  hub.subscribe({ types: new Set(['operation']), project: undefined, deliver, ...more });
  return heard;
}
const operation = (kind: string): Event => ({ type: 'operation', timestamp: '', metadata: { class: kind }, project: 'default' });

test("another member's operations are heard here, its tokens not by those who may touch some projects only", () => {
  const hub = new EventHub(() => 'one');
  const [full, restricted, member] = [listener(hub), listener(hub, { isRestricted: true }), listener(hub, { isMember: true })];
  hub.relay(operation('task'));
  hub.relay(operation('token'));
  expect(full).toEqual(['task', 'token']);
  expect(restricted).toEqual(['task']);
  // Members hear it from where it happened.
  expect(member).toEqual([]);
});

test('a member that begins to listen hears first of the operations there are: their end may have come before', () => {
  const hub = new EventHub(() => 'one');
  hub.operations = () => [operation('task')].map((event) => ({ event, owner: undefined }));
  expect(listener(hub, { isMember: true })).toEqual(['task']);
  expect(listener(hub, { isMember: true, isRestricted: true })).toEqual([]);
  expect(listener(hub)).toEqual([]);
});
