import type { Log } from '../core/log.js';

/** Node has closed the file by then, and no code was interrupted, so the daemon's state is whole. The message names the file. */
const isForgottenFile = (error: unknown): boolean =>
  error instanceof Error && 'code' in error && error.code === 'ERR_INVALID_STATE' && error.message.includes('during garbage collection');

/** After an error that nothing has caught, the daemon's state is unknown. It ends, and its next start recovers. */
export function stopOnUncaughtErrors(log: Log, stop: () => void): void {
  process.on('uncaughtException', (error) => {
    if (isForgottenFile(error)) return log.error({ err: error }, 'internal error: a file was left open');
    log.fatal({ err: error }, 'internal error: the daemon stops');
    stop();
  });
}
