import { describe, expect, test } from '@jest/globals';
import { candidate, command, Group, id, leader, logOf, Machine } from '../../../../test/simulation/raft-group.js';

const voters = [1, 2, 3];
const ended = (index: number, term: number) => ({ index, term });
const read = (machine: Machine, readId: bigint): Machine => machine.step({ kind: 'read', readId });

describe('elections that disturb nobody', () => {
  test('a member back from a partition does not raise the term (pre-vote, thesis §9.6)', () => {
    const group = new Group({ voters }).elect(1);
    group.isolate(3);
    for (let tick = 0; tick < 100; tick++) group.ticks(1);
    expect(group.at(3).status.term).toBe(1);
    group.heal();
    group.ticks(30);
    expect(group.at(1).status).toMatchObject({ role: 'leader', term: 1 });
    expect(group.at(3).status).toMatchObject({ role: 'follower', leader: '1' });
  });

  test('whoever hears a leader does not help to unseat it, not even in a newer term (thesis §4.2.3)', () => {
    const machine = new Machine(id(1), { voters }).hear(2, 1, { kind: 'heartbeat', match: 0, commit: 0, round: 0 });
    machine.outbox.length = 0;
    machine.hear(3, 5, { kind: 'vote', last: ended(9, 4), transfer: false });
    expect([machine.status.term, machine.outbox]).toEqual([1, []]);
    for (let tick = 0; tick < 10; tick++) machine.core.step({ kind: 'tick' });
    machine.hear(3, 5, { kind: 'vote', last: ended(9, 4), transfer: false });
    expect(machine.sent('vote-reply')).toMatchObject([{ granted: true, term: 5 }]);
  });

  test('followers do not wait for a leader whose process has ended, nor do they stand for election at once', () => {
    const group = new Group({ voters }).elect(1);
    group.isolate(1);
    for (const at of [2, 3]) group.at(at).step({ kind: 'gone', member: id(1) });
    group.ticks(4);
    expect(group.at(2).status).toMatchObject({ role: 'leader', term: 2 });
    expect(group.at(3).status).toMatchObject({ role: 'follower', leader: '2' });
  });

  test('a follower that is told so wrongly unseats nobody', () => {
    const group = new Group({ voters }).elect(1);
    group.at(2).step({ kind: 'gone', member: id(1) });
    group.at(3).step({ kind: 'gone', member: id(2) });
    group.ticks(30);
    expect(group.at(1).status).toMatchObject({ role: 'leader', term: 1 });
    expect(group.at(2).status).toMatchObject({ role: 'follower', leader: '1' });
  });

  test('a leader without a quorum steps down within an election timeout or two (check-quorum)', () => {
    const machine = leader({ voters });
    expect(machine.ticks(20).status.role).toBe('follower');
  });

  test('the own vote counts only once it is on disk', () => {
    const machine = new Machine(id(1), { voters: [1] });
    machine.holdsDisk = true;
    expect(machine.ticks(3).status.role).toBe('candidate');
    expect(machine.releaseDisk().status.role).toBe('leader');
  });
});

describe('a group at rest', () => {
  test('replies once for each check of the quorum, and learners get no other heartbeats', () => {
    const group = new Group({ voters, learners: [4] }).elect(1).ticks(20);
    const counts: Record<string, number> = {};
    for (let tick = 0; tick < 100; tick++) {
      group.at(1).ticks(1);
      group.deliver(({ from, to }) => (counts[`${from} to ${to}`] = (counts[`${from} to ${to}`] ?? 0) + 1));
    }
    expect(counts).toEqual({ '1 to 2': 50, '1 to 3': 50, '1 to 4': 10, '2 to 1': 10, '3 to 1': 10, '4 to 1': 10 });
    expect(group.at(1).status).toMatchObject({ role: 'leader', term: 1 });
  });

  test('greets a member as soon as it is connected', () => {
    const chief = new Group({ voters, learners: [4] }).elect(1).at(1);
    expect(chief.step({ kind: 'reached', member: id(4) }).outbox).toMatchObject([{ kind: 'heartbeat', to: '4' }]);
  });

  test('confirms a read whose first heartbeats were lost', () => {
    const group = new Group({ voters }).elect(1);
    read(group.at(1), 7n).outbox.length = 0;
    expect(group.ticks(2).at(1).reads).toEqual([{ readId: 7n, index: 1 }]);
  });
});

describe('what was promised is on disk', () => {
  test('the reply to a heartbeat waits for the sync of its term, and not for that of entries', () => {
    const follower = new Machine(id(2), { voters });
    const heartbeat = { kind: 'heartbeat', match: 0, commit: 0, round: 0 } as const;
    follower.holdsDisk = true;
    expect(follower.hear(1, 1, heartbeat).outbox).toEqual([]);
    follower.releaseDisk().outbox.length = 0;
    follower.holdsDisk = true;
    follower.hear(1, 1, { kind: 'append', prev: ended(0, 0), entries: [command(1, 1)], commit: 0, round: 0 });
    expect(follower.hear(1, 1, heartbeat).outbox).toMatchObject([{ kind: 'heartbeat-reply' }]);
  });

  test('votes and acknowledgements leave after the sync, a leader appends before it', () => {
    const follower = new Machine(id(2), { voters });
    follower.holdsDisk = true;
    follower.hear(1, 1, { kind: 'append', prev: ended(0, 0), entries: [command(1, 1)], commit: 0, round: 0 });
    expect(follower.outbox).toEqual([]);
    expect(follower.releaseDisk().sent('append-accepted')).toMatchObject([{ match: 1 }]);
    const chief = leader({ voters }).hear(2, 1, { kind: 'append-accepted', match: 1, round: 0 });
    chief.outbox.length = 0;
    chief.holdsDisk = true;
    expect(
      chief
        .propose('web1')
        .sent('append')
        .map((one) => one.to),
    ).toContain('2');
  });

  test('a leader counts its own disk like any other', () => {
    const machine = leader({ voters: [1, 2] }).hear(2, 1, { kind: 'append-accepted', match: 1, round: 0 });
    machine.holdsDisk = true;
    machine.propose('web1').hear(2, 1, { kind: 'append-accepted', match: 2, round: 0 });
    expect(machine.status.commit).toBe(1);
    machine.releaseDisk();
    expect(machine.commands).toEqual(['web1']);
  });

  test('a sync of entries that were replaced meanwhile does not count for those that replace them', () => {
    const machine = leader({ voters }).hear(2, 1, { kind: 'append-accepted', match: 1, round: 0 });
    machine.holdsDisk = true;
    machine.propose('lost');
    // Deposed; the new leader puts something else there and says it is committed. It is not on this disk yet.
    machine.hear(2, 2, { kind: 'append', prev: ended(1, 1), entries: [command(2, 2, 'kept')], commit: 2, round: 0 });
    const [first] = machine.readies.filter((one) => one.persist?.append[0]?.index === 2);
    machine.core.step({ kind: 'persisted', id: first?.persist?.id ?? 0 });
    expect(machine.core.takeReady()?.apply ?? []).toEqual([]);
    expect(machine.releaseDisk().commands).toEqual(['kept']);
  });
});

describe('flow control', () => {
  const options = { commandBytesMax: 100, inflightBytesMax: 300, messageBytesMax: 150, memoryBytesMax: 200, uncommittedBytesMax: 10_000 };

  test('a leader sends on without waiting, up to a number of bytes, and goes on when they are acknowledged', () => {
    const machine = leader({ voters: [1, 2], options }).hear(2, 1, { kind: 'append-accepted', match: 1, round: 0 });
    machine.outbox.length = 0;
    for (let n = 0; n < 10; n++) machine.propose('x'.repeat(68));
    const entries = machine.sent('append').flatMap((one) => one.entries);
    expect(entries).toHaveLength(3);
    expect(
      machine
        .hear(2, 1, { kind: 'append-accepted', match: 3, round: 0 })
        .sent('append')
        .flatMap((one) => one.entries.map((entry) => entry.index)),
    ).toEqual([5, 6]);
  });

  test('late answers in any order do not make a leader send its pipeline again and again', () => {
    const machine = leader({ voters: [1, 2], options: { messageBytesMax: 1 } }).hear(2, 1, { kind: 'append-accepted', match: 1, round: 0 });
    for (let n = 0; n < 50; n++) machine.propose('web1');
    machine.outbox.length = 0;
    for (let rejected = 3; rejected < 50; rejected++) {
      machine.hear(2, 1, { kind: 'append-rejected', rejected, hint: ended(1, 1), round: 0 });
      machine.hear(2, 1, { kind: 'append-accepted', match: 1, round: 0 });
    }
    expect(machine.sent('append')).toHaveLength(1);
    machine.outbox.length = 0;
    expect(machine.hear(2, 1, { kind: 'append-accepted', match: 2, round: 0 }).sent('append')).toHaveLength(49);
  });

  test('proposals are refused when too much is uncommitted, and when they are too large', () => {
    const machine = leader({ voters: [1, 2], options: { ...options, uncommittedBytesMax: 300 } });
    for (let n = 0; n < 10; n++) machine.propose('x'.repeat(100));
    machine.propose('x'.repeat(101));
    expect(new Set(machine.refused.map((one) => one.reason))).toEqual(new Set(['busy', 'too-large']));
  });

  test('what a slow follower needs and memory has not is asked for, checked and sent', () => {
    const machine = leader({ voters, options });
    for (let n = 1; n <= 10; n++) machine.hear(2, 1, { kind: 'append-accepted', match: n, round: 0 }).propose('x'.repeat(68));
    machine.outbox.length = 0;
    machine.hear(3, 1, { kind: 'append-rejected', rejected: 0, hint: ended(0, 0), round: 0 });
    machine.hear(3, 1, { kind: 'append-accepted', match: 1, round: 0 });
    expect(machine.fetches).toMatchObject([{ member: '3', from: 2 }]);
    machine.step({ kind: 'fetched', member: id(3), from: 2, entries: machine.log.slice(1, 3) });
    expect(
      machine
        .sent('append')
        .filter((one) => one.to === id(3))
        .map((one) => one.entries.map((entry) => entry.index)),
    ).toEqual([[2, 3]]);
  });

  test('a single server keeps few applied entries in memory, and reads the others for its first follower', () => {
    const machine = leader({ voters: [1], options: { ...options, memoryBytesMax: 4000 } });
    for (let n = 0; n < 10; n++) machine.propose('x'.repeat(68));
    machine.step({ kind: 'change', proposalId: 9n, change: { kind: 'add-learner', member: id(2) } });
    machine.hear(2, 1, { kind: 'append-accepted', match: 1, round: 0 });
    expect(machine.fetches).toMatchObject([{ member: '2', from: 2 }]);
  });

  test('the lost end of a pipeline is noticed by heartbeats', () => {
    const group = new Group({ voters: [1, 2] }).elect(1);
    group.isolate(2);
    group.at(1).propose('web1');
    group.deliver();
    group.heal();
    group.ticks(10);
    expect(group.at(2).commands).toEqual(['web1']);
  });
});

describe('reads (§8, thesis §6.4)', () => {
  test('wait for an entry of the own term, then for a majority that confirms the leader after they came', () => {
    const machine = leader({ voters, log: logOf(1) });
    read(machine, 1n);
    expect(machine.reads).toEqual([]);
    machine.outbox.length = 0;
    machine.hear(2, 2, { kind: 'append-accepted', match: 2, round: 0 });
    expect(machine.reads).toEqual([]);
    const [beat] = machine.sent('heartbeat');
    machine.hear(2, 2, { kind: 'heartbeat-reply', round: beat?.round ?? -1 });
    expect(machine.reads).toEqual([{ readId: 1n, index: 2 }]);
  });

  test('one round serves all that came before it; what comes meanwhile shares the next', () => {
    const machine = leader({ voters }).hear(2, 1, { kind: 'append-accepted', match: 1, round: 0 });
    for (const readId of [1n, 2n, 3n]) read(machine, readId);
    machine.hear(2, 1, { kind: 'heartbeat-reply', round: 1 });
    expect(machine.reads.map((one) => one.readId)).toEqual([1n]);
    machine.hear(3, 1, { kind: 'heartbeat-reply', round: 2 });
    expect(machine.reads.map((one) => one.readId)).toEqual([1n, 2n, 3n]);
  });

  test('a follower asks the leader; without one it says so', () => {
    const group = new Group({ voters });
    expect(read(group.at(2), 1n).reads).toEqual([{ readId: 1n, index: undefined }]);
    group.elect(1);
    read(group.at(2), 2n);
    group.deliver();
    expect(group.at(2).reads.at(-1)).toEqual({ readId: 2n, index: 1 });
  });

  test('a leader that is deposed answers nobody', () => {
    const machine = leader({ voters }).hear(2, 1, { kind: 'append-accepted', match: 1, round: 0 });
    read(machine, 1n).hear(2, 2, { kind: 'heartbeat', match: 0, commit: 0, round: 0 });
    expect(machine.reads).toEqual([{ readId: 1n, index: undefined }]);
  });

  test('a lease, where it is switched on, ends with the first transfer of the term', () => {
    const machine = leader({ voters, options: { leaseTicks: 5 } }).hear(2, 1, { kind: 'append-accepted', match: 1, round: 0 });
    read(machine, 1n).hear(2, 1, { kind: 'heartbeat-reply', round: 1 });
    expect(read(machine, 2n).reads).toHaveLength(2);
    machine.step({ kind: 'transfer', to: id(2) });
    expect(read(machine, 3n).reads).toHaveLength(2);
  });
});

describe('transfer of leadership (thesis §3.10)', () => {
  test('the target is brought up to date first, then elected at once although everybody hears the leader', () => {
    const group = new Group({ voters }).elect(1);
    group.at(1).propose('web1');
    group.at(1).step({ kind: 'transfer', to: id(2) });
    expect(group.at(1).propose('too late').refused).toMatchObject([{ reason: 'transferring' }]);
    group.deliver();
    expect(group.at(2).status).toMatchObject({ role: 'leader', term: 2 });
    expect(group.at(2).commands).toEqual(['web1']);
  });

  test('is given up after an election timeout', () => {
    const group = new Group({ voters }).elect(1);
    group.isolate(2);
    group.at(1).step({ kind: 'transfer', to: id(2) });
    group.ticks(12);
    group.at(1).propose('web1');
    group.deliver();
    expect(group.at(1).commands).toEqual(['web1']);
  });
});

test('a candidate refuses proposals and names nobody', () => {
  expect(candidate({ voters }).propose('web1').refused).toEqual([{ proposalId: 1n, reason: 'not-leader', leader: undefined }]);
});
