/**
 * A tmpfs for the saved state of one moving container. A state in the volume would be written to disk at both ends while the container
 * waits, and none of it could be sent ahead (decision 152).
 */
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { unmountBelow } from '../../host/disks/mount.js';
import { mkdir, readdir, rename, rm, rmdir } from '../../host/lanes/files.js';
import { createWriteStream } from '../../host/lanes/streams.js';
import { runOk, TRANSFER } from '../../host/programs/process.js';
import type { Channel } from '../../storage/transport/channel.js';
import { receiveStream, sendStream } from '../../storage/transport/stream-programs.js';
import type { GuestMemory } from '../capabilities/process-saving.js';

const LABEL = 'memory';

export class TransitArea {
  /** The directory of the state. At the target it appears when it is complete. */
  readonly state: string;
  /** At the source, the index of the pages that were sent ahead. At the target, these pages. */
  private readonly ahead: string;

  constructor(
    private readonly path: string,
    private readonly sidecar: string,
  ) {
    this.state = join(path, 'state');
    this.ahead = join(path, 'ahead');
  }

  async create(bytes: number): Promise<void> {
    await mkdir(this.path, { mode: 0o700 });
    await runOk(['mount', '-t', 'tmpfs', '-o', `size=${bytes},mode=700,nosuid,nodev,noexec`, '--', 'transit', this.path]);
  }

  /** Other mount namespaces may have a copy of the mount, so only the removal of its files frees the memory. */
  async remove(): Promise<void> {
    for (const name of await readdir(this.path)) await rm(join(this.path, name), { recursive: true, force: true });
    await unmountBelow(this.path);
    await rmdir(this.path);
  }

  /** Sends up to `bytes` of the processes' memory while they run. */
  sendAhead(channel: Channel, { pids, bytes }: GuestMemory, signal: AbortSignal): Promise<void> {
    const command = [this.sidecar, 'pages-ahead', this.ahead, String(bytes), ...pids.map(String)] as const;
    return sendStream(command, () => channel.output(), { signal, label: LABEL });
  }

  receiveAhead(channel: Channel, signal: AbortSignal): Promise<void> {
    return pipeline(channel.input(), createWriteStream(this.ahead), { signal });
  }

  /** Sends the state, without the pages that {@link sendAhead} has sent. */
  sendState(channel: Channel, signal: AbortSignal): Promise<void> {
    return sendStream([this.sidecar, 'state-send', this.ahead, this.state], () => channel.output(), { signal, label: LABEL });
  }

  async receiveState(channel: Channel, signal: AbortSignal): Promise<void> {
    const staged = `${this.state}.new`;
    await receiveStream([this.sidecar, 'state-receive', this.ahead, staged], () => channel.input(), { signal, label: LABEL });
    await rename(staged, this.state);
  }

  /** At the target, makes room for the restored processes. */
  dropAhead(): Promise<void> {
    return rm(this.ahead);
  }

  /** Adds the files of the state to a directory. */
  async copyTo(directory: string): Promise<void> {
    await runOk(['cp', '--recursive', '--preserve=mode', '--no-target-directory', '--', this.state, directory], TRANSFER);
  }
}
