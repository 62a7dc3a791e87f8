import { expect, test } from '@jest/globals';
import { LinkLife } from './link-life.js';
import { REST } from './ping.js';

const REST_MS = 8000;

function linkTo(peerRest: number): LinkLife {
  const life = new LinkLife({ pingMs: 500, silentMs: 1500 });
  life.heard(0);
  life.listenerHeard(0);
  life.peerSaid(peerRest, 0);
  life.reconsider('heard', 0);
  return life;
}

test('a peer that has not sent a ping yet gets regular pings, also as leader or follower of this member', () => {
  const life = linkTo(REST.unknown);
  expect([life.rest, life.need('heard', 100, REST_MS), life.need('own', 100, REST_MS)]).toEqual([REST.awake, 'late', 'late']);
});

test('a link rests only when both ends offer it', () => {
  const life = linkTo(REST.awake);
  expect([life.rest, life.need('heard', 100, REST_MS)]).toEqual([REST.offered, 'late']);
  life.peerSaid(REST.offered, 200);
  expect([life.need('heard', 7000, REST_MS), life.lastHeardMs(7000)]).toEqual(['none', 0]);
  expect(life.need('heard', REST_MS, REST_MS)).toBe('now');
});

test('a link to the leader needs a ping only when no receipts come', () => {
  const life = linkTo(REST.awake);
  expect([life.need('own', 900, REST_MS), life.need('own', 1000, REST_MS)]).toEqual(['none', 'now']);
});

test.each([
  ['missed', 1000],
  ['unknown', 500],
] as const)('after the report "%s" the peer has time to answer, and the link does not rest again before it has', (report, silenceMs) => {
  const life = linkTo(REST.offered);
  expect(life.reconsider(report, 60_000)).toBe(true);
  life.pingSent(60_000);
  expect([life.lastHeardMs(60_000), life.batchAt, life.listenerHeardAt]).toEqual([silenceMs, 60_000, 60_000]);
  expect(life.reconsider('heard', 60_600)).toBe(false);
  life.heard(60_700);
  life.listenerHeard(60_700);
  expect([life.reconsider('heard', 60_800), life.isResting]).toEqual([true, true]);
});
