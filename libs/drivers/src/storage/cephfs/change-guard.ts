import type { Argv } from './bounded-programs.js';

/** The exit status of a guarded program that did not start. */
export const REFUSED = 75;
const WAIT_SECONDS = 5;

/** A caller that comes after the end of the change has created the lock file again. */
const SCRIPT = `text=$(readlink -- "$2") || [ -L "$2" ] || rm --force -- "$1"; [ "$text" = "$3" ] || exit ${REFUSED}; shift 3; exec "$@"`;

export type Guard = (argv: Argv) => Argv;

/**
 * Makes programs run one at a time, and only while a symbolic link has this text. In CephFS the lock holds for all members. It ends with
 * the program and its children, which end shortly after a killed daemon.
 */
export const guardBy =
  (lock: string, link: string, text: string): Guard =>
  (argv) => [
    ...(['flock', '--no-fork', `--timeout=${WAIT_SECONDS}`, `--conflict-exit-code=${REFUSED}`, lock] as const),
    ...['sh', '-c', SCRIPT, 'sh', lock, link, text, ...argv],
  ];
