import { ifPresent } from '../../host/files/if-present.js';
import { stat } from '../../host/lanes/files.js';

/** The disk space that one arriving file may use. Other work of the same project takes from the same space. */
export interface DiskRoom {
  /** Undefined: no limit. */
  readonly bytesLeft: number | undefined;
  /** Counts bytes before they are written. @throws Fault `invalid` if they do not fit */
  take(bytes: number): void;
}

const LOOK_MS = 100;

/** Counts files that a program writes, while they grow. `work` is aborted when they do not fit. @throws As `room.take` */
export async function countWritten<T>(
  room: DiskRoom,
  paths: readonly string[],
  signal: AbortSignal | undefined,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const full = new AbortController();
  if (room.bytesLeft === undefined) return work(signal ?? full.signal);
  let counted = 0;
  const look = async (): Promise<void> => {
    const files = await Promise.all(paths.map((path) => ifPresent(stat(path))));
    const bytes = files.reduce((sum, file) => sum + (file?.size ?? 0), 0);
    if (bytes > counted) room.take(bytes - counted);
    counted = Math.max(counted, bytes);
  };
  const timer = setInterval(() => void look().catch((error: unknown) => full.abort(error)), LOOK_MS);
  try {
    const result = await work(AbortSignal.any([full.signal, ...(signal === undefined ? [] : [signal])]));
    await look();
    return result;
  } catch (error) {
    throw full.signal.aborted ? full.signal.reason : error;
  } finally {
    clearInterval(timer);
  }
}
