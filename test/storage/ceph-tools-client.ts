import type { ChildProcess } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { PassThrough } from 'node:stream';
import { json } from 'node:stream/consumers';
import type { ProcessResult } from '@incus/drivers/host/programs/process.js';

/** Written by ceph-machine.mjs: the address of ceph-tools-server.mjs. */
const ADDRESS_FILE = '/payload/ceph-tools.json';
const server = existsSync(ADDRESS_FILE) ? (JSON.parse(readFileSync(ADDRESS_FILE, 'utf8')) as { host: string; port: number }) : undefined;

/** These need neither the kernel nor a file of the VM. */
const ONLY_NETWORK = /^(rbd (?!device )|rados |ceph (osd|df) ).* --cluster=ceph --id=admin /;

/** Starts a tool of Ceph on the host, where it needs no emulation. @returns undefined for a command that must run in the VM */
export function spawnBesideCeph(program: string, argv: readonly string[]): ChildProcess | undefined {
  if (server === undefined || !ONLY_NETWORK.test([program, ...argv].join(' '))) return undefined;
  const [stdout, stderr, socket] = [new PassThrough(), new PassThrough(), connect(server)];
  const child = Object.assign(new EventEmitter(), { pid: 0, stdio: [null, stdout, stderr], kill: () => socket.end() });
  const exit = (result: ProcessResult): void => {
    stdout.end(result.stdout);
    stderr.end(result.stderr);
    child.emit('exit', result.exitCode, null);
  };
  process.nextTick(() => child.emit('spawn'));
  socket.write(`${JSON.stringify([program, ...argv])}\n`);
  (json(socket) as Promise<ProcessResult>).then(exit, (error: unknown) => exit({ exitCode: 255, stdout: '', stderr: String(error) }));
  return child as unknown as ChildProcess;
}
