import type { Duplex } from 'node:stream';
import { Fault } from '@incus/base/fault.js';
import { descriptorOf } from '../../../host/sockets/peer-credentials.js';
import { readExactly } from '../../../host/files/stream-bytes.js';
import { socketPair } from '../../../host/sockets/unix-connection.js';
import type { LiveConnection } from '../../capabilities/live-migration.js';
import type { QmpClient } from '../monitor/qmp-client.js';
import { HEADER_BYTES, headerOf, layoutIn, type SavedState, sendMemory } from './saved-state.js';

/** Transfers the memory in a live migration, over a connection between the two daemons. */

/** The name of that connection. */
export const MEMORY = 'memory';

/** For how long a VM may be paused while the last of its memory is sent, in milliseconds, as QEMU estimates it. */
const PAUSE_MS = 10;
const PAUSE_MS_MAX = 2_000;

/** A busy guest's dirty pages are sent again and again. After this many passes, each further pass allows a longer pause. */
const PATIENT_PASSES = 4;

/** How far the target may lag behind, in milliseconds: the VM is paused until it has caught up. */
const LAG_MS = 20;

/**
 * QEMU takes CPU time from a guest that changes its memory faster than the link carries it: these percentages at first, at each further
 * step and at most. QEMU lifts the throttle when the migration ends, whichever way.
 */
const THROTTLE = { 'cpu-throttle-initial': 30, 'cpu-throttle-increment': 20, 'max-cpu-throttle': 99 };

/** Sends the VM's layout to the target. @param disks The devices whose disks are transferred. */
export async function announceVm(monitor: QmpClient, connection: Duplex, disks: readonly string[]): Promise<void> {
  connection.write(await headerOf(monitor, { disks }));
}

/**
 * Sends the memory while the guest runs. Resolves when the guest is paused and all memory is sent.
 * @param folder For a socket that QEMU gets. @param beforeLast Called when the guest is paused.
 */
export async function sendState(
  monitor: QmpClient,
  connection: LiveConnection,
  { folder, signal, beforeLast }: { readonly folder: string; readonly signal: AbortSignal; readonly beforeLast: () => Promise<void> },
): Promise<void> {
  await monitor.run('migrate-set-parameters', { 'downtime-limit': PAUSE_MS, ...THROTTLE });
  await monitor.run('migrate-set-capabilities', { capabilities: [{ capability: 'auto-converge', state: true }] });
  const stopListening = monitor.listen(({ event, data }) => {
    const pass = event === 'MIGRATION_PASS' ? Number(data['pass']) : 0;
    if (pass <= PATIENT_PASSES) return;
    const limit = Math.min(PAUSE_MS_MAX, PAUSE_MS * 2 ** (pass - PATIENT_PASSES));
    // Best effort: the next pass tries again, and a lost monitor fails the migration itself.
    monitor.run('migrate-set-parameters', { 'downtime-limit': limit }).catch(() => undefined);
  });
  const { own, other } = await socketPair(folder);
  const passed = new Promise((resolve) => own.once('close', resolve));
  own.on('error', () => own.destroy());
  const lose = (): void => void own.destroy();
  connection.once('close', lose);
  // It fails with the connection or the socket, and both have callers that handle the error.
  let hurry = (): void => undefined;
  const isStill = new Promise<void>((resolve) => (hurry = resolve));
  const passing = passOn(own, connection, isStill).catch(lose);
  try {
    if (connection.destroyed) throw new Fault('internal', 'The connection to the target ended');
    await sendMemory(monitor, descriptorOf(other), signal, () => {
      hurry();
      return beforeLast();
    });
    // QEMU has the only other end now, and is done with it.
    other.destroy();
    await Promise.all([passed, passing]);
  } finally {
    stopListening();
    other.destroy();
    own.destroy();
    connection.off('close', lose);
  }
}

/**
 * As `pipe`, but paced by the target: queued data would lengthen the final pause.
 * @param isStill Resolves when the guest is paused, which ends the pacing.
 */
async function passOn(from: Duplex, to: LiveConnection, isStill: Promise<void>): Promise<void> {
  const beganMs = performance.now();
  await to.untilTaken?.();
  const periodMs = LAG_MS + performance.now() - beganMs;
  let taken: Promise<void> | undefined;
  let sinceMs = performance.now();
  for await (const chunk of from) {
    let isFull = false;
    const written = new Promise<void>((resolve) => (isFull = !to.write(chunk, () => resolve())));
    if (isFull) await written;
    if (performance.now() - sinceMs < periodMs) continue;
    await Promise.race([taken, isStill]);
    taken = to.untilTaken?.();
    sinceMs = performance.now();
  }
}

/** A VM that another member announces. */
export interface ArrivingState extends SavedState {
  /** Devices whose disks come along. */
  readonly disks: readonly string[];
}

/** @param use Starts the VM. */
export async function receiveState<T>(connection: Duplex, folder: string, use: (arriving: ArrivingState) => Promise<T>): Promise<T> {
  const header = (await readExactly(connection, HEADER_BYTES))?.toString('utf8');
  if (header === undefined) throw new Fault('internal', 'The connection ended before the VM arrived');
  const layout = layoutIn(header);
  const { disks = [] } = JSON.parse(header) as { readonly disks?: readonly string[] };
  const { own, other } = await socketPair(folder);
  own.on('error', () => own.destroy());
  const lose = (): void => void own.destroy();
  connection.once('close', lose);
  if (connection.destroyed) lose();
  connection.pipe(own);
  try {
    return await use({ layout, channel: descriptorOf(other), isArriving: true, disks });
  } catch (error) {
    // The other side would wait for ever.
    connection.destroy();
    throw error;
  } finally {
    connection.unpipe(own);
    connection.off('close', lose);
    own.destroy();
    other.destroy();
  }
}
