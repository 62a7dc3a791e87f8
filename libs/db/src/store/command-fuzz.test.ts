import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { sampleOf } from '../../../../test/fixtures/sample.js';
import { Replicas } from '../../../../test/fixtures/replicas.js';
import { Seeded } from '../../../../test/simulation/seeded.js';
import { tablesOf } from '../../../../test/simulation/store/tables.js';
import { profiles } from '../entities/all.js';
import { migrations } from '../migrations/all.js';
import { Replica } from './replica.js';
import { STORE_RULES } from './rules.js';
import { decodeCommand, encodeCommand } from './write-set.js';
import { makeMemoryFolder } from '../../../../test/fixtures/memory-folder.js';

// Goal: whatever comes out of a log, every member says the same of it, in words, and stays as it was or as the others are.
// Method: real commands, damaged in every way, given to replicas that begin equal.

let folder: string;
/** Commands as a group of three made them, the steps of the schema first. */
let commands: Buffer[];

beforeAll(async () => {
  folder = makeMemoryFolder('incus-ts-fuzz-');
  commands = await realCommands();
});

afterAll(() => rmSync(folder, { recursive: true }));

async function realCommands(): Promise<Buffer[]> {
  const replicas = await Replicas.start();
  const seen: Buffer[] = schemaSteps();
  replicas.group.planProposals((command) => {
    seen.push(Buffer.from(command));
    return {};
  });
  try {
    const [store] = replicas.stores;
    await store?.transaction(async (tx) => {
      const id = tx.nextId('profiles');
      await tx.manager.insert(profiles, { id, name: 'web', description: 'ünï', project_id: 1 });
      tx.run("INSERT INTO profiles_config (profile_id, key, value) VALUES (?, 'user.a', ?)", id, 'x');
      tx.emit({ check: undefined, project: 'default', lifecycle: { action: 'profile-created', source: '/1.0/profiles/web' } });
    });
    await store?.transaction(async (tx) => {
      tx.get('SELECT * FROM profiles WHERE name = ?', 'web');
      tx.run('UPDATE profiles SET description = ? WHERE id > ?', 'y', 1n);
      tx.run('DELETE FROM profiles_config WHERE key = ? AND value IS NOT ?', 'user.a', Buffer.from('b'));
    });
    return seen;
  } finally {
    await replicas.dispose();
  }
}

/** The same command from a member that was one revision behind: what it saw has to be asked again. */
function fromBehind(command: Buffer, random: Seeded): Buffer {
  const decoded = decodeCommand(command);
  if (decoded?.kind !== 'write-set') return command;
  return encodeCommand({ ...decoded, id: `behind-${random.next()}`, base: decoded.base - 1 });
}

/** Two members with the same past. */
class Pair {
  private constructor(private readonly members: readonly { readonly replica: Replica; readonly path: string }[]) {}

  static async with(before: readonly Buffer[], name: string): Promise<Pair> {
    const members = [];
    for (const at of [1, 2]) {
      const path = join(folder, `${name}-${at}.bin`);
      const replica = await Replica.open(path, STORE_RULES);
      before.forEach((command, index) => void replica.applier.apply([command], index + 1, replica.recorded.revision));
      members.push({ replica, path });
    }
    return new Pair(members);
  }

  /** @returns What both say of it. */
  give(command: Buffer): string {
    const said = this.members.map(({ replica }) => {
      try {
        const { revision, logIndex } = replica.recorded;
        const [verdict] = replica.applier.apply([command], logIndex + 1, revision);
        return verdict?.kind ?? 'nothing';
      } catch (error) {
        if (!(error instanceof Fault)) throw error;
        return `${error.kind}: ${error.message}`;
      }
    });
    expect(said[1]).toBe(said[0]);
    return said[0] ?? '';
  }

  /** @param schema Given before, so that there is something to compare. */
  expectSame(schema: readonly Buffer[]): void {
    for (const step of schema) this.give(step);
    const [first, second] = this.members.map(({ path }) => tablesOf(path));
    expect(second).toEqual(first);
  }

  async close(): Promise<void> {
    for (const { replica } of this.members) await replica.close();
  }
}

const schemaSteps = (): Buffer[] => migrations.map(({ version }) => encodeCommand({ kind: 'schema', version, nowMs: 0 }));

const UNDERSTOOD =
  /^(certified|conflict|repeated|forgotten|schema|schema-known|precondition: (The cluster (log holds|moved to)|An entry .* "log-entry"))/;

function expectWords(pair: Pair, damaged: readonly Buffer[]): Map<string, number> {
  const said = new Map<string, number>();
  // What is not understood takes the schema's triggers down with it and up again, which is slow, and all the same.
  const strange = damaged.filter((command) => decodeCommand(command) === undefined);
  for (const command of [...damaged.filter((one) => !strange.includes(one)), ...strange.slice(0, 3)]) {
    const words = pair.give(command);
    expect(words).toMatch(UNDERSTOOD);
    said.set(words, (said.get(words) ?? 0) + 1);
  }
  pair.expectSame(schemaSteps());
  return said;
}

test('a command of a newer version is refused by name', async () => {
  const pair = await Pair.with([], 'newer');
  expect(pair.give(Buffer.from('{"format":2}\n'))).toContain('has version 2 of the format "log-entry"');
  await pair.close();
});

test('commands that end early are not understood, wherever they end', async () => {
  for (const command of commands)
    for (let length = 0; length < command.length; length++) expect(decodeCommand(command.subarray(0, length))).toBeUndefined();
});

test('commands with a changed bit are refused or mean the same to every member', async () => {
  const random = new Seeded(7);
  const said = new Set<string>();
  const all = [...commands.entries()];
  const steps = sampleOf('schema steps', all.slice(0, migrations.length));
  for (const [at, command] of [...steps, ...all.slice(migrations.length)]) {
    const pair = await Pair.with(commands.slice(0, at), `bit-${at}`);
    for (const whole of [command, fromBehind(command, random)]) {
      const damaged = Array.from(whole, (byte, position) => {
        const copy = Buffer.from(whole);
        copy[position] = byte ^ (1 << random.below(8));
        return copy;
      });
      for (const words of expectWords(pair, damaged).keys()) said.add(words);
    }
    await pair.close();
  }
  expect([...said]).toEqual(expect.arrayContaining(['certified', 'conflict']));
}, 600_000);

test('commands whose parts are exchanged for anything are refused or mean the same to every member', async () => {
  const random = new Seeded(11);
  const pair = await Pair.with(commands.slice(0, -1), 'parts');
  const command = commands.at(-1) ?? Buffer.alloc(0);
  const damaged = Array.from({ length: 600 }, () => Buffer.from(exchanged(random.pick([command, fromBehind(command, random)]), random)));
  const said = expectWords(pair, damaged);
  expect(said.size).toBeGreaterThanOrEqual(3);
  await pair.close();
});

const ANYTHING: readonly unknown[] = [
  null,
  true,
  0,
  -1,
  1.5,
  1e300,
  2 ** 53,
  '',
  'COMMIT',
  'ROLLBACK',
  'ROLLBACK TO certification',
  'PRAGMA query_only = 1',
  'DROP TABLE config',
  'SELECT 1; SELECT 2',
  'DELETE FROM profiles',
  'UPDATE replica SET log_index = 7',
  'INSERT INTO commits VALUES (99, 1, 1)',
  'all',
  'raw',
  'get',
  'run',
  [],
  {},
  [null],
  [[]],
  [{}],
  { integer: '1e5' },
  { integer: '99999999999999999999' },
  { bytes: 7 },
  ['config', null, null],
  ['config', null, { key: 'k' }],
  ['sqlite_schema', null, { name: 'x' }],
  ['config', null, { 'key") --': 'k' }],
]; // prettier-ignore

/** The command with one value somewhere inside replaced. */
function exchanged(command: Buffer, random: Seeded): string {
  const lines = command
    .toString()
    .trimEnd()
    .split('\n')
    .map((line): unknown => JSON.parse(line));
  const root: { lines: unknown } = { lines };
  let holder = root as Record<string, unknown>;
  let key = 'lines';
  for (;;) {
    const inner = holder[key];
    if (typeof inner !== 'object' || inner === null || Object.keys(inner).length === 0 || (holder !== root && random.chance(0.2))) break;
    holder = inner as Record<string, unknown>;
    key = random.pick(Object.keys(inner));
  }
  holder[key] = random.pick(ANYTHING);
  return Array.isArray(root.lines) ? root.lines.map((line) => `${JSON.stringify(line)}\n`).join('') : '\n';
}

test('bytes by chance are not understood', async () => {
  const random = new Seeded(13);
  for (let round = 0; round < 2000; round++) {
    const bytes = Buffer.from(
      Array.from({ length: random.below(200) }, () => random.pick([10, 34, 44, 91, 93, 123, 125, random.below(256)])),
    );
    expect(decodeCommand(bytes)).toBeUndefined();
  }
});
