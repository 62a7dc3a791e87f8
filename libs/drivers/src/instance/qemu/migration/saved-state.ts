import { setTimeout as pause } from 'node:timers/promises';
import { Fault, invalid } from '@incus/base/fault.js';
import { FIRST_VERSION, requireFormat, STORED_FORMATS } from '@incus/base/stored-formats.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { layoutOf, LayoutSchema, type VmLayout } from '../hardware/vm-layout.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import { settingsOf, type StartSettings, StartSettingsSchema } from '../process/start-settings.js';
import { constants, type FileHandle, open, rm } from '../../../host/lanes/files.js';
import { giveOpenFile } from '../block/give-file.js';

/** Before QEMU's own data: a line of JSON, filled up with blanks. */
export const HEADER_BYTES = 64 * 1024;

/** Version 2 is for VMs with devices that the first release does not create: its members refuse them before any disk is sent. */
const formatOf = ({ hardware }: VmLayout): string =>
  `incus-machine-state-${hardware === undefined ? FIRST_VERSION : STORED_FORMATS['vm-state']}`;
const FORMAT = /^incus-machine-state-([1-9]\d{0,8})$/;

/** No bandwidth limit: QEMU's default would throttle the transfer. */
const BYTES_PER_SECOND = 2 ** 40;

/** Between two looks at a transfer that was cancelled, in milliseconds. */
const LOOK_MS = 5;

/** The name under which QEMU gets the file. */
const FILE = 'qemu_state';

/** A file, or the descriptor of a socket. */
type MemoryChannel = FileHandle | number;

/** A VM that was saved, or comes from another member. */
export interface SavedState {
  readonly layout: VmLayout;
  /** It is at the beginning of QEMU's data. */
  readonly channel: MemoryChannel;
  /** True for a live migration, whose source still exists. */
  readonly isArriving: boolean;
}

/** A VM that was saved to a file. */
export interface StateFile extends SavedState {
  readonly channel: FileHandle;
  readonly path: string;
  readonly settings: StartSettings;
}

/** @param more Further fields for the reader. */
export async function headerOf(monitor: QmpClient, more: object = {}): Promise<string> {
  const layout = await layoutOf(monitor);
  const header = JSON.stringify({ format: formatOf(layout), layout, ...more });
  if (Buffer.byteLength(header) > HEADER_BYTES) throw invalid('The VM has too many devices for its state to be saved');
  return header + ' '.repeat(HEADER_BYTES - Buffer.byteLength(header));
}

/**
 * Pauses a VM, writes it to a new file, and calls `next`. If either fails, there is no file.
 * @throws Fault with QEMU's reason
 */
export async function writeThen(
  monitor: QmpClient,
  spec: VmSpec,
  { path, signal, next }: { readonly path: string; readonly signal: AbortSignal; readonly next: () => Promise<void> },
): Promise<void> {
  await monitor.run('stop');
  const file = await open(path, constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC | constants.O_NOFOLLOW, 0o600);
  try {
    try {
      await file.writeFile(await headerOf(monitor, { settings: settingsOf(spec) }));
      await sendMemory(monitor, file, signal);
      await file.datasync();
    } finally {
      await file.close();
    }
    await next();
  } catch (error) {
    await rm(path, { force: true });
    throw error;
  }
}

/** An imported volume may hold a link or a pipe in place of the file. */
const READ_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;

/** The caller closes it. @throws Fault `invalid` for a file that is not in our format */
export async function openState(path: string): Promise<StateFile> {
  const file = await open(path, READ_FLAGS);
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(HEADER_BYTES), 0, HEADER_BYTES, null);
    const header = buffer.toString('utf8', 0, bytesRead);
    const settings = StartSettingsSchema.safeParse(parsed(header).settings).data ?? {};
    return { layout: layoutIn(header), channel: file, isArriving: false, path, settings };
  } catch (error) {
    await file.close();
    throw error;
  }
}

export function layoutIn(header: string): VmLayout {
  const { format, layout } = parsed(header);
  const version = typeof format === 'string' ? FORMAT.exec(format)?.[1] : undefined;
  if (version !== undefined) requireFormat('vm-state', Number(version), 'The saved state of the instance');
  const checked = LayoutSchema.safeParse(layout);
  if (version !== undefined && checked.success) return checked.data;
  throw invalid('The saved state of the instance cannot be read: start it without the state');
}

function parsed(text: string): { readonly format?: unknown; readonly layout?: unknown; readonly settings?: unknown } {
  try {
    return (JSON.parse(text) as object | null) ?? {};
  } catch {
    // A file of a different server, or a truncated one.
    return {};
  }
}

/**
 * Resolves when all is sent, with the guest paused.
 * @param beforeLast Called when the guest is paused, before its devices are sent.
 * @throws Fault with QEMU's reason
 */
export async function sendMemory(
  monitor: QmpClient,
  channel: MemoryChannel,
  signal: AbortSignal,
  beforeLast?: () => Promise<void>,
): Promise<void> {
  await monitor.run('migrate-set-parameters', { 'max-bandwidth': BYTES_PER_SECOND });
  await monitor.run('migrate-set-capabilities', {
    capabilities: [{ capability: 'pause-before-switchover', state: beforeLast !== undefined }],
  });
  await handOver(monitor, channel, (uri) => migrated(monitor, signal, () => monitor.run('migrate', { uri }), beforeLast));
}

/** For a VM that was started to take it. @throws Fault with QEMU's reason */
export async function receiveMemory(monitor: QmpClient, { channel, isArriving }: SavedState, signal: AbortSignal): Promise<void> {
  // The source can reactivate its disks until this QEMU runs.
  await monitor.run('migrate-set-capabilities', { capabilities: [{ capability: 'late-block-activate', state: isArriving }] });
  await handOver(monitor, channel, (uri) => migrated(monitor, signal, () => monitor.run('migrate-incoming', { uri })));
}

/** Gives QEMU a socket or a file for the duration of `use`. QEMU 11 takes only sockets and pipes as `fd:`; before 10 that is the safe way. */
async function handOver(monitor: QmpClient, channel: MemoryChannel, use: (uri: string) => Promise<void>): Promise<void> {
  // The running QEMU may be older than the installed one.
  const { qemu } = await monitor.run<{ readonly qemu: { readonly major: number } }>('query-version');
  if (qemu.major < 10 || typeof channel === 'number' || !(await channel.stat()).isFile()) {
    const pass = (fd: number): Promise<unknown> => monitor.runWith(fd, 'getfd', { fdname: FILE });
    await (typeof channel === 'number' ? pass(channel) : channel.lend(pass));
    return use(`fd:${FILE}`);
  }
  const set = await giveOpenFile(monitor, channel, FILE);
  try {
    await use(`file:/dev/fdset/${set},offset=${HEADER_BYTES}`);
  } finally {
    // Otherwise the deleted file would keep its space. Best effort: QEMU may have ended.
    await monitor.run('remove-fd', { 'fdset-id': set }).catch(() => undefined);
  }
}

/** States of a transfer that QEMU is busy with. */
const UNDER_WAY: ReadonlySet<string> = new Set(['setup', 'active', 'device', 'pre-switchover', 'cancelling']);

/** Cancels a transfer that an earlier daemon began. @returns Whether there was one. */
export async function cancelTransfer(monitor: QmpClient): Promise<boolean> {
  const isUnderWay = async (): Promise<boolean> =>
    UNDER_WAY.has((await monitor.run<{ readonly status?: string }>('query-migrate')).status ?? '');
  if (!(await isUnderWay())) return false;
  await monitor.run('migrate_cancel');
  while (await isUnderWay()) await pause(LOOK_MS);
  return true;
}

async function migrated(
  monitor: QmpClient,
  signal: AbortSignal,
  begin: () => Promise<unknown>,
  beforeLast: () => Promise<void> = async () => undefined,
): Promise<void> {
  await monitor.run('migrate-set-capabilities', { capabilities: [{ capability: 'events', state: true }] });
  // Best effort: the caller reports the failure that led to it.
  const cancel = (): void => void monitor.run('migrate_cancel').catch(() => undefined);
  let stopListening = (): void => undefined;
  const ended = new Promise<string>((resolve, reject) => {
    const goOn = async (): Promise<void> => {
      await beforeLast();
      await monitor.run('migrate-continue', { state: 'pre-switchover' });
    };
    const giveUp = (error: unknown): void => {
      cancel();
      reject(error as Error);
    };
    stopListening = monitor.listen(({ event, data }) => {
      const status = event === 'MIGRATION' ? String(data['status']) : '';
      if (status === 'pre-switchover') goOn().catch(giveUp);
      if (['completed', 'failed', 'cancelled'].includes(status)) resolve(status);
    });
  });
  // A caller that fails earlier never awaits it.
  ended.catch(() => undefined);
  try {
    await begin();
    signal.addEventListener('abort', cancel, { once: true });
    if (signal.aborted) cancel();
    const status = await Promise.race([ended, monitor.closed.then(() => 'gone')]);
    if (status === 'completed') return;
    if (signal.aborted) throw new Fault('internal', 'The transfer of the memory was cancelled');
    if (status === 'gone') throw new Fault('internal', 'QEMU ended during the transfer of the memory');
    const { 'error-desc': reason } = await monitor.run<{ readonly 'error-desc'?: string }>('query-migrate');
    throw new Fault('internal', `The transfer of the memory failed${reason === undefined ? '' : `: ${reason}`}`);
  } finally {
    signal.removeEventListener('abort', cancel);
    stopListening();
  }
}
