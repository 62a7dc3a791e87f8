import { readdirSync, readFileSync, type Stats, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { resolve } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import type { ComposeFiles, FileFacts } from '@incus/client/compose/load/files.js';
import { printWarning } from '../../../output/stdio.js';
import { systemErrorText } from '../../../output/system-error.js';
import { localTrees } from './local-trees.js';

function explained<T>(work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw new Error(systemErrorText(error) ?? messageOf(error), { cause: error });
  }
}

function kindOf(stats: Stats): FileFacts['kind'] {
  if (stats.isFile()) return 'file';
  if (stats.isDirectory()) return 'directory';
  return stats.isBlockDevice() ? 'block' : stats.isCharacterDevice() ? 'character' : 'other';
}

/** The files and the environment of this process. Each warning is printed once. */
export function localFiles(): ComposeFiles {
  const warned = new Set<string>();
  return {
    environment: process.env,
    trees: localTrees(),
    resolve: (directory, path) =>
      resolve(
        directory,
        path.replace(/^~(?=[/\\]|$)/, () => homedir()),
      ),
    stat(path) {
      const stats = explained(() => statSync(path, { throwIfNoEntry: false }));
      return stats && { kind: kindOf(stats), size: stats.size, mode: stats.mode & 0o7777, uid: stats.uid, gid: stats.gid };
    },
    read: (path) => explained(() => readFileSync(path)),
    list: (directory) => explained(() => readdirSync(directory).sort()),
    warn(text) {
      if (!warned.has(text)) printWarning(text);
      warned.add(text);
    },
  };
}
