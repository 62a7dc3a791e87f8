/** What the host sees of a guest's processes. */
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';

export const hasCgroup2 = (): boolean => existsSync('/sys/fs/cgroup/cgroup.controllers');

export const procFile = (pid: number, name: string): string => readFileSync(`/proc/${pid}/${name}`, 'utf8');

export const statusOf = (pid: number, field: string): string =>
  new RegExp(`^${field}:\\s*(.*)$`, 'm').exec(procFile(pid, 'status'))?.[1] ?? '';

export const isStopped = (pid: number): boolean => statusOf(pid, 'State').startsWith('T');

/** @returns Undefined if the process has ended. */
export function unlessEnded<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
}

/** Translates the PID that a process has in the container of `init`. */
export function hostPidOf(init: number, inner: number): number {
  const namespaceOf = (pid: number): string => readlinkSync(`/proc/${pid}/ns/pid`);
  const isWanted = (pid: number): boolean => statusOf(pid, 'NSpid').endsWith(`\t${inner}`) && namespaceOf(pid) === namespaceOf(init);
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger);
  const found = pids.findLast((pid) => unlessEnded(() => isWanted(pid)));
  if (found === undefined) throw new Error(`The container of process ${init} has no process ${inner}`);
  return found;
}

/** The directory of a process's cgroup. @param controller Its hierarchy under cgroup v1. */
export function cgroupOf(pid: number, controller: string): string {
  const hierarchies = procFile(pid, 'cgroup').trim().split('\n');
  const wanted = hasCgroup2() ? '' : controller;
  const [, , path] = hierarchies.map((line) => line.split(':')).find(([, names = '']) => names.split(',').includes(wanted)) ?? [];
  if (path === undefined) throw new Error(`The host has no cgroup controller "${controller}"`);
  return join('/sys/fs/cgroup', wanted, path);
}

/** The contents of a file in the cgroup of a process, and in each above it. */
export function cgroupValues(pid: number, controller: string, file: string): string[] {
  const values: string[] = [];
  for (let group = cgroupOf(pid, controller); group.startsWith('/sys/fs/cgroup/'); group = dirname(group)) {
    if (existsSync(join(group, file))) values.push(readFileSync(join(group, file), 'utf8').trim());
  }
  return values;
}
