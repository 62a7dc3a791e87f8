import { createHash } from 'node:crypto';
import { release, version } from 'node:os';
import { join } from 'node:path';
import { Locks } from '@incus/base/locks.js';
import { ifPresent } from '../files/if-present.js';
import { ignoreOutOfSpace } from '../files/no-space.js';
import { mkdir, readdir, readFile, rm, stat, writeFile } from '../lanes/files.js';
import { compileProfile, parserIdentity, type ProfileRules } from './apparmor.js';

const FILES_MAX = 256;
const CHECKSUM_BYTES = 32;

const sha256 = (data: string | Buffer): Buffer => createHash('sha256').update(data).digest();

/**
 * Compiled AppArmor profiles on disk (decision 87). Profiles with the same rules differ only in their name, which is a plain string in the
 * kernel's format. So the rules are compiled once under a placeholder, and each profile is a copy with its name in that place.
 */
export class ApparmorCache {
  private readonly locks = new Locks();

  constructor(
    private readonly directory: string,
    private readonly compile = compileProfile,
  ) {}

  /** @param name In ASCII. Names of the same length share a compilation. @throws Fault with the parser's reason */
  async profile(name: string, rules: ProfileRules): Promise<Buffer> {
    const text = [...rules.always, ...rules.sinceParser4].join('\n');
    // An included file can change at any time.
    if (/\binclude\s*(<|"|if\s)/.test(text)) return this.compile(name, rules);
    // The name becomes a part of the automaton.
    if (text.includes('@{profile_name}')) return this.cached(name, rules);
    const placeholder = 'placeholder'.padEnd(name.length, '_').slice(0, name.length);
    const binary = await this.cached(placeholder, rules);
    const at = binary.indexOf(placeholder);
    // Hats and child profiles repeat the name.
    if (at < 0 || at !== binary.lastIndexOf(placeholder)) return this.cached(name, rules);
    binary.write(name, at, 'latin1');
    return binary;
  }

  private async cached(name: string, rules: ProfileRules): Promise<Buffer> {
    const inputs = JSON.stringify([name, rules, release(), version(), await parserIdentity()]);
    const path = join(this.directory, sha256(inputs).toString('hex'));
    return this.locks.run(path, async () => {
      const stored = await readChecked(path);
      if (stored !== undefined) return stored;
      const binary = await this.compile(name, rules);
      await this.store(path, binary).catch(ignoreOutOfSpace);
      return binary;
    });
  }

  private async store(path: string, binary: Buffer): Promise<void> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    await this.prune();
    await writeFile(path, Buffer.concat([sha256(binary), binary]), { mode: 0o600 });
  }

  /** Removes the half of a full cache that was read least recently. */
  private async prune(): Promise<void> {
    const paths = (await readdir(this.directory)).map((name) => join(this.directory, name));
    if (paths.length < FILES_MAX) return;
    const files = await Promise.all(paths.map(async (path) => ({ path, readMs: (await ifPresent(stat(path)))?.atimeMs ?? 0 })));
    files.sort((a, b) => b.readMs - a.readMs);
    for (const { path } of files.slice(FILES_MAX / 2)) await rm(path, { force: true });
  }
}

/** Undefined if the file is missing, or if a power cut or a full disk has damaged it. */
async function readChecked(path: string): Promise<Buffer | undefined> {
  const content = await ifPresent(readFile(path));
  if (content === undefined) return undefined;
  const binary = content.subarray(CHECKSUM_BYTES);
  return sha256(binary).equals(content.subarray(0, CHECKSUM_BYTES)) ? binary : undefined;
}
