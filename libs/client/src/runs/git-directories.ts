import { statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';

/** Commits, branches and the index. Everything else can name a program that git runs, or a different directory that does. */
const DATA =
  /^(?:(?:objects|refs|reftable|logs|lfs\/objects)\/.+|(?:[A-Z]+_)*HEAD|COMMIT_EDITMSG|index|sharedindex\.\w+|packed-refs|shallow)$/;

/** Users name these freely. Without a file `HEAD`, no directory among them can be a repository of its own. */
const BRANCH = /^(?:logs\/)?refs\/(?:heads|tags)\//;
const SETTINGS = /(?:^|\/)(?:hooks\/|(?:config|config\.worktree|commondir|(?:http-)?alternates)$)/i;

/** Submodules and linked work trees have repositories of their own there. */
const NESTED = /^(?:modules|worktrees)\//;

/** File systems may ignore case, and Windows has short names. */
const DOT_GIT = /^(?:\.git|git~\d)$/i;

/** Keeps the results of a job from changing what git runs on the client. */
export class GitDirectories {
  /** The directories that belong to a repository, with their paths in it. Each is empty or ends with a slash. */
  private readonly prefixes = new Map<string, string>();

  /** Call it for each directory before its content is copied, parents first. */
  enter(directory: string): void {
    const name = basename(directory);
    const outer = this.prefixes.get(dirname(directory));
    const hasHead = (): boolean => statSync(join(directory, 'HEAD'), { throwIfNoEntry: false })?.isFile() === true;
    const isRepository = outer === undefined ? DOT_GIT.test(name) || hasHead() : NESTED.test(outer) && hasHead();
    if (isRepository) this.prefixes.set(directory, '');
    else if (outer !== undefined) this.prefixes.set(directory, `${outer}${name}/`);
  }

  allows(local: string, kind: 'file' | 'link'): boolean {
    const name = basename(local);
    const prefix = this.prefixes.get(dirname(local));
    const isHead = name === 'HEAD' || (process.platform !== 'linux' && name.toUpperCase() === 'HEAD');
    // A file `.git` points to a repository elsewhere, and `HEAD` would make this directory one.
    if (prefix === undefined) return !DOT_GIT.test(name) && !isHead;
    const path = prefix + name;
    return kind === 'file' && DATA.test(path) && (BRANCH.test(path) ? !isHead : !SETTINGS.test(path));
  }
}
