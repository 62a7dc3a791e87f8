import { delimiter, resolve } from 'node:path';
import { access, constants } from '../lanes/files.js';
import { isLaneFault } from '../lanes/lane.js';

/** The path of a program in PATH; undefined if it is not installed. @throws Fault `unavailable` if it may be on a silent disk */
export async function findProgram(name: string): Promise<string | undefined> {
  let refusal: Error | undefined;
  for (const directory of (process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin').split(delimiter)) {
    const path = resolve(directory, name);
    const isExecutable = await access(path, constants.X_OK).then(
      () => true,
      (error: unknown) => {
        if (isLaneFault(error)) refusal = error as Error;
        return false;
      },
    );
    if (isExecutable) return path;
  }
  if (refusal !== undefined) throw refusal;
  return undefined;
}
