import { readFileSync } from '../lanes/blocking.js';

/** The idle time of all CPUs together since the boot. */
export const idleMs = (): number => Number(readFileSync('/proc/uptime', 'utf8').split(' ')[1]) * 1000;
