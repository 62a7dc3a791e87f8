import { readFileSync } from '../lanes/blocking.js';

/** Differs for each boot of the host. */
export const bootId = (): string => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
