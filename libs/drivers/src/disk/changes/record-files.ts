import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { ifPresent } from '../../host/files/if-present.js';
import { mkdir, open, readdir, readFile, rename, rm, writeFile } from '../../host/lanes/files.js';

/** An instant since which a reader wants to know the changes of a disk. */
export interface Mark {
  readonly reader: string;
  readonly name: string;
  /** While a VM has the disk, the dirty bitmap of this name records its writes. */
  readonly bitmap: string;
  /** A packed `BlockSet`: the writes of earlier runs. Undefined: there were none. */
  readonly carried?: string | undefined;
}

export interface ChangeRecord {
  readonly path: string;
  /** See `identityOf`. */
  readonly identity: string;
  readonly bytes: number;
  /** See `takeProof`. Undefined while a VM has the disk: the marks are then complete only together with their bitmaps. */
  readonly proof?: string | undefined;
  readonly marks: readonly Mark[];
}

const PARTIAL = '.new';

/** Begins each file. A file of a different format counts as damaged. */
const headerOf = (json: string): string => `1 ${createHash('sha256').update(json).digest('hex')}`;

/** A directory with one file for each record. Every change survives a power cut. */
export class RecordFiles {
  constructor(private readonly directory: string) {}

  /** Removes damaged and incomplete files. */
  async load(): Promise<Map<string, ChangeRecord>> {
    const records = new Map<string, ChangeRecord>();
    for (const key of (await ifPresent(readdir(this.directory))) ?? []) {
      const [header, json = ''] = (await readFile(join(this.directory, key), 'utf8')).split('\n');
      if (header === headerOf(json) && !key.endsWith(PARTIAL)) records.set(key, JSON.parse(json) as ChangeRecord);
      else await this.remove(key);
    }
    return records;
  }

  async write(key: string, record: ChangeRecord): Promise<void> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    const [path, json] = [join(this.directory, key), JSON.stringify(record)];
    await writeFile(`${path}${PARTIAL}`, `${headerOf(json)}\n${json}`, { mode: 0o600 });
    // The content needs no flush: a file that a power cut has damaged fails its checksum.
    await rename(`${path}${PARTIAL}`, path);
    await this.flush();
  }

  async remove(key: string): Promise<void> {
    for (const name of [key, `${key}${PARTIAL}`]) await rm(join(this.directory, name), { force: true, recursive: true });
    await this.flush();
  }

  private async flush(): Promise<void> {
    const directory = await ifPresent(open(this.directory, 'r'));
    try {
      await directory?.sync();
    } finally {
      await directory?.close();
    }
  }
}
