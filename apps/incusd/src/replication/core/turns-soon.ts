import { conflict } from '@incus/base/fault.js';
import type { CopiedVolume } from '@incus/db/repositories/replication/replicas.repository.js';
import type { ReaderPolicy, VolumeTurns } from '../../storage/custom-volumes/volume-turns.js';

const PATIENCE_MS = 5_000;

type Volume = Pick<CopiedVolume, 'pool' | 'project' | 'type' | 'name'>;

interface Waiting {
  readonly signal?: AbortSignal | undefined;
  readonly policy?: ReaderPolicy;
  readonly patienceMs?: number;
}

/**
 * Runs `work` in the turns of all volumes. A backup may keep a turn for hours, so the wait for each is limited.
 * @throws Fault `conflict` for a volume that stays busy. `work` is then never called.
 */
export function inTurnsSoon(
  turns: Pick<VolumeTurns, 'run'>,
  [volume, ...others]: readonly Volume[],
  waiting: Waiting,
  work: () => Promise<void>,
): Promise<void> {
  if (volume === undefined) return work();
  const { signal, policy, patienceMs = PATIENCE_MS } = waiting;
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    let isWaiting = true;
    const endWait = (): void => {
      isWaiting = false;
      clearTimeout(timer);
      signal?.removeEventListener('abort', cancel);
    };
    const giveUp = (reason: unknown): void => {
      endWait();
      reject(reason);
    };
    const cancel = (): void => giveUp(signal?.reason);
    const timer = setTimeout(() => giveUp(conflict(`Volume "${volume.name}" is busy with a backup or another operation`)), patienceMs);
    signal?.addEventListener('abort', cancel);
    const inTurn = async (): Promise<void> => {
      if (!isWaiting) return;
      endWait();
      await inTurnsSoon(turns, others, waiting, work);
    };
    turns.run(volume, inTurn, policy).then(resolve, giveUp);
  });
}
