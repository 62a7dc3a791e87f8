/**
 * The output of an application container, through all its runs.
 *
 * LXC writes `console.log` and rotates it once, also while the daemon is down. Each of its files gets a hard link in `output/`, named by
 * the position of its first byte in the whole output. So nothing is copied, and a position stays valid when files are rotated or joined.
 */
import { dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { LOG_FILES_DEFAULT, LOG_SIZE_DEFAULT } from '@incus/api/instances/oci-process.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { Locks } from '@incus/base/locks.js';
import type { Output, OutputRange } from '../capabilities/application-records.js';
import { isPresent, open, readdir, readFile, rm, stat, truncate } from '../../host/lanes/files.js';
import { change, runStep, tolerating } from '../../host/lanes/steps.js';
import { ifPresent } from '../../host/files/if-present.js';
import { createReadStream, createWriteStream } from '../../host/lanes/streams.js';
import { joinTimes, type Segment, strayTimes, timesFileOf, timesOfLines } from './output-times.js';

export const OUTPUT_DIRECTORY = 'output';
const READ_BYTES_MAX = 1024 ** 2;
const FILE_BYTES_MIN = 4096;
const [LINE_FEED, CARRIAGE_RETURN] = [0x0a, 0x0d];

interface OutputLimits {
  readonly fileBytes: number;
  readonly files: number;
}

/** LXC takes only powers of two, and always has two files. */
export function outputLimits(config: Readonly<ConfigMap>): OutputLimits {
  const files = Number(config['oci.log.files'] || LOG_FILES_DEFAULT);
  const bytes = parseByteSize(config['oci.log.size'] || LOG_SIZE_DEFAULT) / (files === 1 ? 2 : 1);
  return { fileBytes: Math.max(FILE_BYTES_MIN, 2 ** Math.floor(Math.log2(bytes))), files: Math.max(2, files) };
}

/** By directory. No two calls on one log may interleave. */
const locks = new Locks();

export class OutputLog {
  private readonly directory: string;
  private readonly rotated: string;
  /** The number of files to keep, for a daemon that has not started the container. */
  private readonly countFile: string;

  constructor(private readonly consoleFile: string) {
    this.directory = join(dirname(consoleFile), OUTPUT_DIRECTORY);
    this.rotated = `${consoleFile}.1`;
    this.countFile = join(this.directory, 'files');
  }

  exists(): Promise<boolean> {
    return isPresent(this.directory);
  }

  /** Before a start: takes over the files of the previous run. Short runs share a file, or a crash loop would push the others out. */
  beginRun({ fileBytes, files }: OutputLimits): Promise<void> {
    return locks.run(this.directory, async () => {
      await runStep(
        change.mkdir(this.directory, { recursive: true, mode: 0o700 }),
        change.writeFile(`${this.countFile}.new`, String(files)),
        change.rename(`${this.countFile}.new`, this.countFile),
      );
      await this.linkNewFiles();
      await removeAll([this.rotated, this.consoleFile]);
      const segments = await this.segments();
      await removeAll(await strayTimes(this.directory, segments));
      const [earlier, last] = [segments.at(-2), segments.at(-1)];
      if (earlier === undefined || last === undefined || last.end - earlier.start > fileBytes) return;
      await joinTimes(earlier, last);
      // After a crash, the file may have a part of the next one already.
      await truncate(earlier.path, earlier.end - earlier.start);
      await pipeline(createReadStream(last.path), createWriteStream(earlier.path, { flags: 'a' }));
      await removeSegments([last]);
    });
  }

  /** Links the files that LXC has begun since the last call, and deletes the oldest. */
  collect(): Promise<void> {
    return locks.run(this.directory, () => this.linkNewFiles());
  }

  read({ after, tail, withTimes }: OutputRange): Promise<Output> {
    return locks.run(this.directory, async () => {
      await this.linkNewFiles();
      const segments = await this.segments();
      const [first, end] = [segments[0]?.start ?? 0, segments.at(-1)?.end ?? 0];
      // A position beyond the end is from a log that is gone, as after a move.
      const earliest = after === undefined || after > end ? first : Math.max(first, after);
      const from = after === undefined || tail !== undefined ? Math.max(earliest, end - READ_BYTES_MAX) : earliest;
      const parts = await Promise.all(segments.map((segment) => partOf(segment, from, from + READ_BYTES_MAX)));
      const bytes = withoutOpenEnd(Buffer.concat(parts));
      const skipped = tail === undefined ? 0 : startOfLastLines(bytes, tail);
      const times = withTimes ? await timesOfLines(segments, from + skipped, bytes.subarray(skipped)) : undefined;
      // The console is a terminal, which adds the carriage returns.
      return { text: bytes.toString('utf8', skipped).replaceAll('\r\n', '\n'), end: from + bytes.length, times };
    });
  }

  /** Deletes all output. LXC keeps its open file, and later output gets later positions. */
  clear(): Promise<void> {
    return locks.run(this.directory, async () => {
      await this.linkNewFiles();
      const segments = await this.segments();
      const last = segments.pop();
      await removeSegments(segments);
      await removeAll([this.rotated]);
      if (last === undefined) return;
      await runStep(
        change.truncate(last.path),
        tolerating('ENOENT', change.truncate(await timesFileOf(last))),
        change.rename(last.path, join(this.directory, String(last.end))),
      );
    });
  }

  /** Removes the whole directory of the instance's logs, while no other call adds to it. */
  removeWithLogs(): Promise<void> {
    return locks.run(this.directory, () => rm(dirname(this.directory), { recursive: true, force: true }));
  }

  private async linkNewFiles(): Promise<void> {
    if (!(await isNew(this.consoleFile))) return;
    // Not recursive: that would recreate the directory of an instance that was just renamed.
    await runStep(tolerating('EEXIST', change.mkdir(this.directory, { mode: 0o700 })));
    for (const file of [this.rotated, this.consoleFile]) {
      const last = (await this.segments()).at(-1);
      if (!(await isNew(file))) continue;
      const empty = last !== undefined && last.start === last.end ? [change.unlink(last.path)] : [];
      await runStep(...empty, change.link(file, join(this.directory, String(last?.end ?? 0))));
    }
    const files = Number((await ifPresent(readFile(this.countFile, 'utf8'))) ?? LOG_FILES_DEFAULT);
    await removeSegments((await this.segments()).slice(0, -files));
  }

  private async segments(): Promise<Segment[]> {
    const names = ((await ifPresent(readdir(this.directory))) ?? []).filter((name) => /^\d+$/.test(name));
    const starts = names.map(Number).sort((a, b) => a - b);
    return Promise.all(
      starts.map(async (start, index) => {
        const path = join(this.directory, String(start));
        return { path, start, end: starts[index + 1] ?? start + (await stat(path)).size };
      }),
    );
  }
}

const isNew = async (path: string): Promise<boolean> => (await ifPresent(stat(path)))?.nlink === 1;

const removeAll = (paths: readonly string[]): Promise<void> => runStep(...paths.map((path) => change.rm(path, { force: true })));

/** The times go first, while no other file can have the inode. */
async function removeSegments(segments: readonly Segment[]): Promise<void> {
  await removeAll([...(await Promise.all(segments.map(timesFileOf))), ...segments.map(({ path }) => path)]);
}

async function partOf({ path, start, end }: Segment, from: number, to: number): Promise<Buffer> {
  const position = Math.max(from, start);
  const buffer = Buffer.alloc(Math.max(0, Math.min(to, end) - position));
  if (buffer.length === 0) return buffer;
  const file = await open(path, 'r');
  try {
    return buffer.subarray(0, (await file.read({ buffer, position: position - start })).bytesRead);
  } finally {
    await file.close();
  }
}

/** Leaves half a character, or half a line break, to the next read. */
function withoutOpenEnd(bytes: Buffer): Buffer {
  if (bytes.at(-1) === CARRIAGE_RETURN) return bytes.subarray(0, -1);
  for (let back = 1; back <= 3; back++) {
    const byte = bytes.at(-back) ?? 0;
    if (byte < 0x80) break;
    if (byte >= 0xc0) return back < (byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : 2) ? bytes.subarray(0, -back) : bytes;
  }
  return bytes;
}

function startOfLastLines(bytes: Buffer, lines: number): number {
  let start = bytes.length;
  for (let left = lines; left > 0 && start > 0; left--) start = start < 2 ? 0 : bytes.lastIndexOf(LINE_FEED, start - 2) + 1;
  return start;
}
