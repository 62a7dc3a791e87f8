import {
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { refuseForeignState } from '@incus/incusd-app/core/config/foreign-state.js';
import { TakeoverJournal } from './journal.js';
import { moveFiles, putUpSign, setAside } from './move-files.js';

/** Every record is synced, which costs nothing in memory. */
const MEMORY = '/dev/shm';

let folder = '';
beforeEach(() => {
  folder = mkdtempSync(join(existsSync(MEMORY) ? MEMORY : tmpdir(), 'incus-journal-'));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const FILES = {
  'lxd/database/global/metadata1': 'dqlite',
  'lxd/database/global/db.bin': 'rows',
  'lxd/storage-pools/default/containers/web/rootfs/file': 'data',
  'lxd/disks/fast.img': 'btrfs',
  'lxd/images/ab': 'image',
  'lxd/networks/lan0/dnsmasq.leases': 'lease',
  'lxd/server.crt': 'certificate',
  'incus/database/global/db.bin': 'empty',
  'incus/server.crt': 'our certificate',
};

function fill(): void {
  for (const [path, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  symlinkSync('/somewhere', join(folder, 'lxd/backups'));
}

/** Every file but those of the takeover itself, with its content. Empty directories say nothing. */
const files = (): Record<string, string> => {
  const found: Record<string, string> = {};
  const walk = (path: string): void => {
    for (const name of readdirSync(join(folder, path))) {
      const entry = join(path, name);
      const stat = lstatSync(join(folder, entry));
      if (entry === 'incus/takeover') continue;
      if (stat.isDirectory()) walk(entry);
      else found[entry] = stat.isSymbolicLink() ? readlinkSync(join(folder, entry)) : readFileSync(join(folder, entry), 'utf8');
    }
  };
  walk('');
  return found;
};

class Killed extends Error {}

/** Dies at one write of the records: just before it, or just after it, when what was recorded is not done yet. */
function mortal(journal: TakeoverJournal, at: number, when: 'before' | 'after'): TakeoverJournal {
  const change = journal.change.bind(journal);
  let writes = 0;
  journal.change = (changes) => {
    writes += 1;
    if (writes === at && when === 'before') throw new Killed();
    change(changes);
    if (writes === at && when === 'after') throw new Killed();
  };
  return journal;
}

/** @returns Whether it was killed. */
function survives(work: () => void): boolean {
  try {
    work();
    return true;
  } catch (error) {
    if (error instanceof Killed) return false;
    throw error;
  }
}

const begin = (): TakeoverJournal =>
  TakeoverJournal.begin(join(folder, 'incus'), {
    ...{ source: 'LXD 5.0.2', startedAt: '', sourceDir: join(folder, 'lxd'), ran: [], isClustered: false, content: [] },
  });

function move(journal: TakeoverJournal): void {
  journal.change({ stage: 'moving' });
  const [lxd, incus] = [join(folder, 'lxd'), join(folder, 'incus')];
  setAside(journal, incus);
  putUpSign(journal, lxd);
  moveFiles(journal, lxd, incus);
  // What our daemon makes of it.
  mkdirSync(join(incus, 'database/global'), { recursive: true });
  writeFileSync(join(incus, 'database/global/db.bin'), 'ours');
}

test.each(['before', 'after'] as const)('a takeover that is killed %s any of its notes leaves enough to go back', (when) => {
  fill();
  const whole = files();
  let at = 1;
  for (let isDone = false; !isDone; at += 1) {
    isDone = survives(() => move(mortal(begin(), at, when)));
    const record = TakeoverJournal.find(join(folder, 'incus'));
    // Our daemon does not begin anything with what is there.
    if (record?.current.stage === 'moving') expect(() => refuseForeignState(join(folder, 'incus'))).toThrow('lxd-to-incus --back');
    // An LXD finds its database or the sign, never an empty place for a new one.
    if (!existsSync(join(folder, 'lxd/database/global')))
      expect(readFileSync(join(folder, 'lxd/database/patch.local.sql'), 'utf8')).toContain('taken over');
    TakeoverJournal.find(join(folder, 'incus'))?.undo();
    expect(files()).toEqual(whole);
    TakeoverJournal.find(join(folder, 'incus'))?.end();
  }
  expect(at).toBeGreaterThan(10);
});

test.each(['before', 'after'] as const)('--back can be repeated after it is killed %s any of its notes', (when) => {
  fill();
  const whole = files();
  for (let at = 1, isDone = false; !isDone; at += 1) {
    move(begin());
    const journal = TakeoverJournal.find(join(folder, 'incus'));
    isDone = survives(() => journal && mortal(journal, at, when).undo());
    TakeoverJournal.find(join(folder, 'incus'))?.undo();
    expect(files()).toEqual(whole);
    TakeoverJournal.find(join(folder, 'incus'))?.end();
  }
});

test('a pool that was made since the takeover outlives the way back', () => {
  fill();
  const journal = begin();
  move(journal);
  writeFileSync(join(folder, 'incus/disks/new.img'), 'new pool');
  journal.undo();
  const kept = journal.keepNewPools() ?? '';
  journal.end();
  expect(readFileSync(join(kept, 'disks/new.img'), 'utf8')).toBe('new pool');
});
