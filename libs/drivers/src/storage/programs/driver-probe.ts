import { failure, type Outcome, probePrograms, warning } from '../../host/checks/host-check.js';
import { hasModule, type KernelModule, probeModules } from '../../host/checks/module-check.js';

/** What the daemon knows about one storage driver. */
export interface DriverUse {
  readonly name: string;
  /** The daemon loaded the driver when it started. */
  readonly isAvailable: boolean;
  /** A pool uses the driver, so anything that is missing is an error. */
  readonly isUsed: boolean;
}

/** The doctor's check of a driver. @param moduleAdvice How to install a module that does not come with the kernel. */
export async function probeDriver(
  { name, isAvailable, isUsed }: DriverUse,
  programs: readonly string[],
  module: KernelModule,
  moduleAdvice?: string,
): Promise<Outcome> {
  const lacking = isUsed ? failure : warning;
  const tools = await probePrograms(programs, `Pools of the driver "${name}"`, lacking);
  if (tools.status !== 'ok') return tools;
  const [moduleName, option] = module;
  if (moduleAdvice !== undefined && !(await hasModule(moduleName, option)))
    return lacking(`The kernel lacks the module ${moduleName}`, moduleAdvice);
  const modules = await probeModules([module], lacking);
  if (modules.status !== 'ok') return modules;
  return isAvailable ? tools : lacking('The driver was not usable when the daemon started', 'Restart incusd');
}
