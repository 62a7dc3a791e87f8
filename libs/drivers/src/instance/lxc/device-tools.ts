import { Fault } from '@incus/base/fault.js';
import { run } from '../../host/programs/process.js';

/** Runs a program that changes a device of a running container. @param attempted Begins the error. @throws Fault `internal` */
export async function runForDevice(attempted: string, argv: readonly [string, ...string[]]): Promise<void> {
  const result = await run(argv);
  if (result.exitCode !== 0)
    throw new Fault('internal', `${attempted}: ${result.stderr.trim() || `exit status ${result.exitCode}`}`, { argv });
}
