import { cpSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { RaftCore } from '../../raft/core.js';
import type { RaftMessage } from '../../raft/messages.js';
import { DEFAULT_LIMITS } from '../../raft/options.js';
import type { RaftInput } from '../../raft/ready.js';
import { type MemberId, memberId, type RecoveredState } from '../../raft/types.js';
import { MemberDisk } from './member-disk.js';

const leader = memberId('m1');
const follower = memberId('m2');
const options = { segmentBytes: 65536, reserveBytes: 0, retryMs: 1 };
/** In memory where there is such a place, see segmented-log.test.ts. */
const place = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();
let root: string;
beforeEach(() => {
  root = mkdtempSync(join(place, 'incus-ts-older-'));
});
afterEach(() => rmSync(root, { recursive: true, force: true }));

/** A core on a real disk, paid in full after each input. */
class Node {
  readonly sent: RaftMessage[] = [];
  private readonly core: RaftCore;

  constructor(
    self: MemberId,
    readonly disk: MemberDisk,
    state: RecoveredState,
  ) {
    this.core = new RaftCore({ ...DEFAULT_LIMITS, self, cluster: 'c1' }, state, { next: () => 0 });
  }

  static async open(self: MemberId, folder: string): Promise<Node> {
    const { disk, state } = await MemberDisk.open(folder, 0, options);
    return new Node(self, disk, state);
  }

  get status() {
    return this.core.status();
  }

  async input(input: RaftInput): Promise<void> {
    this.core.step(input);
    for (let ready = this.core.takeReady(); ready !== undefined; ready = this.core.takeReady()) {
      this.sent.push(...ready.send);
      if (ready.persist !== undefined) {
        await this.disk.log.persist(ready.persist);
        this.core.step({ kind: 'persisted', id: ready.persist.id });
      }
      this.sent.push(...ready.sendAfterPersist);
      const last = ready.apply.at(-1);
      if (last !== undefined) this.core.step({ kind: 'applied', index: last.index });
    }
  }
}

async function exchange(nodes: ReadonlyMap<MemberId, Node>): Promise<void> {
  for (let some = true; some;) {
    const messages = [...nodes.values()].flatMap((node) => node.sent.splice(0));
    some = messages.length > 0;
    for (const message of messages) await nodes.get(message.to)?.input({ kind: 'receive', message });
  }
}

test('a member whose whole disk is an older copy stops when it hears what it acknowledged, and stays stopped', async () => {
  // Goal: what it promised is counted elsewhere, so it must never vote or acknowledge again (nothing diverges meanwhile).
  // Method: acknowledge three entries, put back the disk as it was after one, let the leader go on in the same term.
  const membership = { voters: [leader], learners: [follower] };
  const folders = { [leader]: join(root, 'leader'), [follower]: join(root, 'follower') };
  for (const [member, folder] of Object.entries(folders))
    await MemberDisk.create(folder, { cluster: 'c1', member: memberId(member), membership });
  const first = await Node.open(leader, folders[leader] ?? '');
  const second = await Node.open(follower, folders[follower] ?? '');
  const nodes = new Map([
    [leader, first],
    [follower, second],
  ]);
  while (first.status.role !== 'leader') await first.input({ kind: 'tick' });
  await exchange(nodes);
  const older = join(root, 'older');
  cpSync(folders[follower] ?? '', older, { recursive: true });
  for (const id of [1n, 2n, 3n]) await first.input({ kind: 'propose', proposalId: id, command: new Uint8Array([Number(id)]) });
  await exchange(nodes);
  const acknowledged = second.status.last.index;
  expect(acknowledged).toBe(first.status.last.index);
  await second.disk.close();

  const again = await Node.open(follower, older);
  expect(again.status.last.index).toBeLessThan(acknowledged);
  nodes.set(follower, again);
  for (let tick = 0; tick < 10 && again.status.stopped === undefined; tick++) {
    await first.input({ kind: 'tick' });
    await exchange(nodes);
  }
  expect(again.status.stopped).toBe('forgot');
  expect(again.status.last.index).toBeLessThan(acknowledged);
  await again.disk.retire('forgot');
  await again.disk.close();
  await expect(Node.open(follower, older)).rejects.toThrow(/older copy.*remove its log directory/);
  await first.disk.close();
});
