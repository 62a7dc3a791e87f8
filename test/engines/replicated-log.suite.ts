import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { until } from '../fixtures/until.js';
import type { Engine, EngineGroup, EngineMember } from './engine-group.js';
import { commandOf } from './recording-sink.js';

/** What a busy machine may make of a step that takes a second. */
const PATIENCE_MS = 20_000;
/** The seam says a second at most; the rest is the machine's. */
const SECOND_MS = 2_500;

/** What the store relies on, for every engine. */
export function replicatedLogSuite(engine: Engine): void {
  describe(`the ${engine.name} engine keeps the promises of the seam`, () => {
    let group: EngineGroup;
    beforeEach(async () => {
      group = await engine.open();
    }, 60_000);
    afterEach(async () => {
      const broken = group.members.flatMap(({ id, sink }) => sink.broken.map((what) => `${id}: ${what}`));
      await group.close();
      expect(broken).toEqual([]);
    }, 60_000);

    const member = (at: number): EngineMember => {
      const found = group.members[at];
      if (found === undefined) throw new Error(`no member ${at}`);
      return found;
    };

    test('all members are handed the same commands at the same positions', async () => {
      const texts = Array.from({ length: 60 }, (_, at) => `command ${at}`);
      await Promise.all(texts.map((text, at) => write(member(at % 3), text)));
      await agreement(group.members);
      expect(member(0).sink.texts.toSorted()).toEqual(expect.arrayContaining(texts.toSorted()));
      const indices = member(0).sink.heard.map((one) => one.index);
      expect(indices).toEqual(indices.toSorted((a, b) => a - b));
      expect(new Set(indices).size).toBe(indices.length);
    });

    test('what was proposed again comes again: recognizing it is the business of the proposer', async () => {
      await leaderOf(group.members);
      const { term } = member(1).log.status();
      const fates = [await member(1).log.propose(commandOf('twice')), await member(1).log.propose(commandOf('twice'))];
      await write(member(1), 'after');
      const copies = member(1).sink.texts.filter((text) => text === 'twice').length;
      expect(copies).toBeLessThanOrEqual(fates.filter((fate) => fate !== 'refused').length);
      if (member(1).log.status().term === term) expect(copies).toBeGreaterThanOrEqual(fates.filter((fate) => fate === 'accepted').length);
    });

    test('a command that is too large is refused as such, one of the largest size is not', async () => {
      const follower = await followerOf(group.members);
      expect(await follower.log.propose(new Uint8Array(engine.commandBytesMax + 1))).toBe('too-large');
      const largest = 'x'.repeat(engine.commandBytesMax);
      await write(follower, largest);
      await agreement(group.members);
    });

    test('after a start only what is not recorded is handed over', async () => {
      for (let at = 0; at < 10; at++) await write(member(0), `before ${at}`);
      await agreement(group.members);
      const all = member(1).sink.heard;
      const middle = all[4]?.index ?? 0;
      await group.restart(member(1).id, (sink) => sink.forgetAfter(middle));
      await write(member(1), 'afterwards');
      await agreement(group.members);
      expect(member(1).sink.heard.slice(0, all.length)).toEqual(all);
    });

    test('a state ahead of the log is emptied and built anew', async () => {
      for (let at = 0; at < 5; at++) await write(member(0), `before ${at}`);
      await agreement(group.members);
      await group.restart(member(1).id, (sink) => sink.pretend(1_000_000));
      await until(() => member(1).sink.resets > 0, PATIENCE_MS, 'the state to be emptied');
      await agreement(group.members);
      expect(member(1).sink.resets).toBe(1);
      expect(member(1).sink.texts).toEqual(member(0).sink.texts);
    });

    test('everything survives the restart of everybody', async () => {
      for (let at = 0; at < 5; at++) await write(member(at % 3), `before ${at}`);
      await agreement(group.members);
      const before = member(0).sink.heard;
      for (const { id } of [...group.members]) await group.restart(id);
      await write(member(2), 'afterwards');
      await agreement(group.members);
      expect(member(0).sink.heard.slice(0, before.length)).toEqual(before);
      expect(member(0).sink.texts.at(-1)).toBe('afterwards');
    });

    test('behind a barrier everything is seen that was acknowledged anywhere', async () => {
      for (let at = 0; at < 20; at++) {
        const [writer, reader] = [member(at % 3), member((at + 1) % 3)];
        await write(writer, `write ${at}`);
        if (await reader.log.readBarrier()) expect(reader.sink.texts).toContain(`write ${at}`);
        else await leaderOf(group.members);
      }
      await until(() => member(0).log.readBarrier(), PATIENCE_MS, 'a barrier');
    });

    test('a barrier waits for a slow state machine', async () => {
      const follower = await followerOf(group.members);
      let open = (): void => undefined;
      follower.sink.gate = new Promise((resolve) => {
        open = resolve;
      });
      const writer = group.members.find((one) => one !== follower) ?? member(0);
      await write(writer, 'slow');
      let isPast = false;
      const barrier = follower.log.readBarrier().then((isSure) => {
        isPast = isSure;
        return isSure;
      });
      await writer.log.readBarrier();
      expect(isPast).toBe(false);
      open();
      if (await barrier) expect(follower.sink.texts).toContain('slow');
      follower.sink.gate = undefined;
    });

    test('whoever is cut off refuses within a second, the others go on, and it catches up', async () => {
      await write(member(0), 'before');
      const cutOff = await leaderOf(group.members);
      const others = group.members.filter((one) => one !== cutOff);
      const elections = others.map((one) => one.sink.elections);
      await group.isolate(cutOff.id);
      await until(() => cutOff.log.status().role !== 'leader', PATIENCE_MS, 'the leader that is cut off to notice');
      // A lease can run out before the connection is given up, and until then the fate of a proposal is unknown.
      await until(async () => (await cutOff.log.propose(commandOf('perhaps'))) === 'refused', PATIENCE_MS, 'its first refusal');
      const begun = performance.now();
      const [fate, barrier] = await Promise.all([cutOff.log.propose(commandOf('lost')), cutOff.log.readBarrier()]);
      expect([fate, barrier]).toEqual(['refused', false]);
      expect(performance.now() - begun).toBeLessThan(SECOND_MS);
      for (const one of others) await write(one, `without it, ${one.id}`);
      // An engine whose writes need no leader may elect one after them.
      await until(() => others.every((one, at) => one.sink.elections > (elections[at] ?? 0)), PATIENCE_MS, 'news of the next leader');
      expect(cutOff.sink.texts).not.toContain(`without it, ${others[0]?.id}`);
      await group.heal();
      await write(cutOff, 'back');
      await agreement(group.members);
      expect(cutOff.sink.texts).not.toContain('lost');
    });

    test('a member that was away for longer than the log reaches back is given a snapshot', async () => {
      await write(member(0), 'before');
      const away = await followerOf(group.members);
      await group.isolate(away.id);
      const writer = group.members.find((one) => one !== away) ?? member(0);
      for (let at = 0; at < 40; at++) await write(writer, `meanwhile ${at} ${'x'.repeat(9000)}`);
      await group.compact();
      await until(
        async () => (await leaderOf(group.members.filter((one) => one !== away))).log.status().first > 20,
        PATIENCE_MS,
        'a shorter log',
      );
      await group.heal();
      await write(writer, 'after');
      await agreement(group.members);
      expect(away.sink.installed).toBeGreaterThan(0);
      await until(() => away.log.status().first > 20, PATIENCE_MS, 'a shorter log there too');
      await group.restart(away.id);
      await write(away, 'again');
      await agreement(group.members);
    });

    test('members come, rise, step back and go', async () => {
      await write(member(0), 'before');
      const fourth = await group.join();
      await change(member(1), 'add-learner', fourth.id);
      await agreement(group.members);
      await until(() => fourth.log.status().role === 'learner', PATIENCE_MS, 'the fourth to know what it is');
      await write(fourth, 'from a learner');
      await change(member(2), 'promote', fourth.id);
      await until(() => kindOf(member(0), fourth.id) === 'voter', PATIENCE_MS, 'a fourth voter');
      await expect(member(0).log.change({ kind: 'promote', member: fourth.id })).rejects.toMatchObject({ kind: 'precondition' });
      await expect(member(0).log.change({ kind: 'promote', member: 'nobody' })).rejects.toMatchObject({ kind: 'precondition' });
      await change(member(0), 'demote', fourth.id);
      await change(member(0), 'remove', fourth.id);
      await until(() => fourth.log.status().role === 'stopped', PATIENCE_MS, 'the removed member to know it');
      expect(await fourth.log.propose(commandOf('too late'))).toBe('refused');
      await write(member(1), 'among three');
      await agreement(group.members.slice(0, 3));
      await until(() => member(0).log.status().members.length === 3, PATIENCE_MS, 'three members');
    });

    test('leadership is handed over', async () => {
      const heir = await followerOf(group.members);
      const asker = group.members.find((one) => one !== heir) ?? member(0);
      await until(
        async () => {
          await asker.log.transferLeadership(heir.id).catch(passing);
          return heir.log.status().role === 'leader';
        },
        PATIENCE_MS,
        'the heir to lead',
      );
      await expect(asker.log.transferLeadership('nobody')).rejects.toBeInstanceOf(Fault);
      await write(asker, 'under the heir');
      await agreement(group.members);
    });

    test('changes of leader and membership are told', async () => {
      const told: string[] = [];
      const stop = member(1).log.onStatus((status) => told.push(`${status.leader} ${status.members.length}`));
      const leader = await leaderOf(group.members);
      const fourth = await group.join();
      await change(leader, 'add-learner', fourth.id);
      await until(() => told.some((one) => one.endsWith(' 4')), PATIENCE_MS, 'news of the fourth');
      stop();
      const before = told.length;
      await change(leader, 'remove', fourth.id);
      await until(() => member(1).log.status().members.length === 3, PATIENCE_MS, 'three members');
      expect(told).toHaveLength(before);
    });

    test('every member hears the latest note of another, and keeps it when that member closes', async () => {
      const noteAt = (at: number): string | undefined =>
        member(at)
          .log.status()
          .members.find(({ id }) => id === member(1).id)?.note;
      for (const note of ['first', 'second']) {
        member(1).log.announce(note);
        await until(() => [0, 1, 2].every((at) => noteAt(at) === note), PATIENCE_MS, `the ${note} note`);
      }
      await member(1).log.close();
      await write(member(0), 'after the close');
      expect(noteAt(0)).toBe('second');
    });

    test('after the close nothing is handed over and everything is refused', async () => {
      await write(member(2), 'before');
      const { log, sink } = member(2);
      await log.close();
      await log.close();
      await expect(log.propose(commandOf('x'))).rejects.toBeInstanceOf(Fault);
      await expect(log.readBarrier()).rejects.toBeInstanceOf(Fault);
      await expect(log.change({ kind: 'remove', member: member(0).id })).rejects.toBeInstanceOf(Fault);
      const { length } = sink.heard;
      await write(member(0), 'without it');
      expect(sink.heard).toHaveLength(length);
      await group.restart(member(2).id);
      await agreement(group.members);
    });
  });
}

/** As the store does: proposes until it has come by. */
export async function write({ log, sink }: EngineMember, text: string): Promise<void> {
  await until(
    async () => {
      if (sink.texts.includes(text)) return true;
      const { elections } = sink;
      if ((await log.propose(commandOf(text))) === 'refused') return false;
      const deadline = performance.now() + 2_000;
      while (!sink.texts.includes(text) && sink.elections === elections && performance.now() < deadline) await turn();
      return sink.texts.includes(text);
    },
    PATIENCE_MS,
    `${text.slice(0, 30)} to come by`,
  );
}

/** Repeats what is refused for a passing reason. */
export async function change({ log }: EngineMember, kind: 'add-learner' | 'promote' | 'demote' | 'remove', id: string): Promise<void> {
  await until(
    async () => {
      try {
        await log.change({ kind, member: id });
        return true;
      } catch (error) {
        // Of an attempt before, whose answer was lost.
        if (error instanceof Fault && (kind === 'remove' ? /no such/ : /role already/).test(error.message)) return true;
        if (!(error instanceof Fault && /caught up/.test(error.message))) passing(error);
        return false;
      }
    },
    PATIENCE_MS,
    `${kind} ${id}`,
  );
}

/** Throws the error, unless it stands for an election or a late answer. */
export function passing(error: unknown): void {
  if (!(error instanceof Fault && (error.kind === 'unavailable' || error.kind === 'unknown-outcome'))) throw error;
}

async function leaderOf(members: readonly EngineMember[]): Promise<EngineMember> {
  let found: EngineMember | undefined;
  await until(
    () => {
      found = members.find((one) => one.log.status().role === 'leader');
      return found !== undefined && members.every((one) => one.log.status().leader === found?.id);
    },
    PATIENCE_MS,
    'a leader that everybody knows',
  );
  if (found === undefined) throw new Error('no leader');
  return found;
}

async function followerOf(members: readonly EngineMember[]): Promise<EngineMember> {
  const leader = await leaderOf(members);
  const follower = members.find((one) => one !== leader);
  if (follower === undefined) throw new Error('no follower');
  return follower;
}

const kindOf = ({ log }: EngineMember, id: string): string | undefined => log.status().members.find((one) => one.id === id)?.kind;

/** All have heard the same. */
export async function agreement(members: readonly EngineMember[]): Promise<void> {
  const stateOf = (one: EngineMember): string => JSON.stringify(one.sink.heard);
  const [first] = members;
  if (first === undefined) throw new Error('nobody');
  try {
    await until(() => members.every((one) => stateOf(one) === stateOf(first)), PATIENCE_MS, 'agreement');
  } catch {
    const brief = members.map((one) => one.sink.heard.map(({ index, text }) => `${index} ${text.slice(0, 20)}`));
    for (const one of brief) expect(one).toEqual(brief[0]);
  }
}

const turn = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 1));
