import type { ComposeFiles } from '@incus/client/compose/load/files.js';

/** Stands for the directory of the Compose file. */
export const DIRECTORY = '.';
export const ENVIRONMENT_FILE = './.env';

/** The files that the user has given to the page, by paths such as `./db.env`. A browser has no others, and no environment. */
export class BrowserFiles implements ComposeFiles {
  readonly environment = {};
  readonly warnings = new Set<string>();
  /** The paths that the Compose file names, and that the user has not given. */
  readonly missing = new Set<string>();

  constructor(private readonly contents: ReadonlyMap<string, Uint8Array>) {}

  resolve(directory: string, path: string): string {
    const parts: string[] = [];
    const whole = /^[/~]/.test(path) ? path : `${directory}/${path}`;
    for (const part of whole.split('/').filter((one) => one !== '' && one !== '.'))
      if (part === '..' && (parts.at(-1) ?? '..') !== '..') parts.pop();
      else parts.push(part);
    return (whole.startsWith('~') ? parts : [whole.startsWith('/') ? '' : DIRECTORY, ...parts]).join('/');
  }

  stat(path: string): ReturnType<ComposeFiles['stat']> {
    const content = this.contents.get(path);
    if (content === undefined && !path.endsWith('/.env')) this.missing.add(path);
    return content && { kind: 'file', size: content.length, mode: 0o644, uid: 0, gid: 0 };
  }

  read(path: string): Uint8Array {
    const content = this.contents.get(path);
    if (content !== undefined) return content;
    this.missing.add(path);
    throw new Error(`${path} does not exist`);
  }

  list(): string[] {
    return [];
  }

  warn(text: string): void {
    this.warnings.add(text);
  }
}
