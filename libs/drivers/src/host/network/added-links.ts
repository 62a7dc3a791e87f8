import { Fault } from '@incus/base/fault.js';
import { ipBatch } from './ip.js';

/** Kinds of interfaces that not every kernel can make, and the module that brings each. */
const MODULES: Readonly<Record<string, string>> = {
  ...{ vlan: '8021q', macvlan: 'macvlan', macvtap: 'macvtap', ipvlan: 'ipvlan', vxlan: 'vxlan', gretap: 'ip_gre' },
};

/** As `ipBatch`, for lines that make interfaces. @throws Fault `internal` that names the kernel module where it is missing. */
export async function addLinks(lines: readonly string[]): Promise<void> {
  try {
    await ipBatch(lines);
  } catch (error) {
    throw error instanceof Fault ? (missingModule(error) ?? error) : error;
  }
}

function missingModule(cause: Fault): Fault | undefined {
  const kind = / type (\w+)/.exec(cause.message)?.[1] ?? '';
  if (MODULES[kind] === undefined || !/Unknown device type|Operation not supported/.test(cause.message)) return undefined;
  const advice = `the module "${MODULES[kind]}" is missing. Install it, or use another kernel`;
  return new Fault('internal', `The kernel of this host cannot make ${kind} interfaces: ${advice}`, {}, { cause });
}
