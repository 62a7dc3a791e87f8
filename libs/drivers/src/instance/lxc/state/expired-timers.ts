/** The kernel shows no time left for a periodic timerfd that has expired and was not read yet. CRIU would restore it as switched off. */
import { join } from 'node:path';
import { readFile, writeFile } from '../../../host/lanes/files.js';
import { fieldsIn, messagesIn, setNumber } from './criu-images.js';

/** The field of CRIU's message `file_entry`, and those of `timerfd_entry`. */
const TIMER = 12;
const [TICKS, SECONDS_LEFT, NANOSECONDS_LEFT, INTERVAL_SECONDS, INTERVAL_NANOSECONDS] = [5, 7, 8, 9, 10];

/** Gives each such timer one nanosecond, in place. @returns Whether there was one. @throws Fault */
export function armExpiredTimers(image: Buffer): boolean {
  const timers = messagesIn(image).flatMap((file) => fieldsIn(image, file).filter(({ field }) => field === TIMER));
  const expired = timers.flatMap((timer) => {
    const fields = fieldsIn(image, timer);
    const has = (...wanted: number[]): boolean => fields.some(({ field, value }) => wanted.includes(field) && value !== 0);
    const isExpired = has(TICKS) && has(INTERVAL_SECONDS, INTERVAL_NANOSECONDS) && !has(SECONDS_LEFT, NANOSECONDS_LEFT);
    return isExpired ? fields.filter(({ field }) => field === NANOSECONDS_LEFT) : [];
  });
  for (const left of expired) setNumber(image, left, 1);
  return expired.length > 0;
}

export async function keepTimersRunning(directory: string): Promise<void> {
  const path = join(directory, 'files.img');
  const image = await readFile(path);
  if (armExpiredTimers(image)) await writeFile(path, image);
}
