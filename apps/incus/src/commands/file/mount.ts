import { spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { stat } from 'node:fs/promises';
import type { AddressInfo, Socket } from 'node:net';
import { createServer } from 'node:net';
import { normalize, posix } from 'node:path';
import type { Duplex } from 'node:stream';
import { messageOf } from '@incus/base/fault.js';
import { joinHostPort, parseHostPort } from '@incus/base/host-port.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, type FlagValues, textFlag } from '../../cli/flags.js';
import { findProgram } from '../../input/find-program.js';
import { splitOnce } from '../../input/key-values.js';
import { quoted } from '../../output/go-text.js';
import { printErrorLine, printLine } from '../../output/stdio.js';
import { onFiles, startFailure } from '../../output/system-error.js';

const SECRET_CHARACTERS = 'abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0987654321';
const SECRET_LENGTH = 8;

const randomText = (): string =>
  Array.from({ length: SECRET_LENGTH }, () => SECRET_CHARACTERS[randomInt(SECRET_CHARACTERS.length)]).join('');

export const MOUNT_FLAGS = {
  listen: textFlag('Setup SSH SFTP listener on address:port instead of mounting', { valueName: 'string' }),
  'no-auth': boolFlag('Disable authentication when using SSH SFTP listener'),
  'auth-user': textFlag('Set authentication user when using SSH SFTP listener', { valueName: 'string' }),
};

export const mount = command({
  name: 'mount',
  usage: '[<remote>:]<instance>[/<path>] [<target path>]',
  short: 'Mount files from instances',
  example: `incus file mount foo/root fooroot
    Mount /root from the instance foo onto the local fooroot directory.`,
  arity: [1, 2],
  flags: MOUNT_FLAGS,
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    const target = await mountTarget(args[1], flags.listen);
    const hasPath = name.includes('/');
    if (!hasPath && target !== '') throw new Error(`Invalid instance path: ${quoted(name)}`);
    if (hasPath && target === '') throw new Error('Instance path cannot be used in SSH SFTP listener mode');
    const [instance, inside] = splitOnce(name, '/');
    const source = { client, url: path`/1.0/instances/${instance}`, name: instance };
    if (target !== '') return mountWithSshfs(source, posix.normalize(`/${inside}`), target);
    await listenForSsh(source, flags);
  },
});

/** What has the files. */
export interface MountSource {
  readonly client: IncusClient;
  /** In the API. */
  readonly url: string;
  readonly name: string;
}

/** @returns The empty text when there is none, and a listener is wanted. */
export async function mountTarget(given: string | undefined, listen: string): Promise<string> {
  const target = given === undefined ? '' : normalize(given);
  if (target !== '' && !(await onFiles(() => stat(target))).isDirectory()) throw new Error('Target path must be a directory');
  if (target !== '' && listen !== '') throw new Error('Target path and --listen flag cannot be used together');
  return target;
}

/** Serves the files to SSH clients until it is killed. */
export async function listenForSsh(source: MountSource, flags: FlagValues<typeof MOUNT_FLAGS>): Promise<void> {
  // Before anybody connects: whether it is there at all.
  await source.client.get(source.url);
  const user = flags['auth-user'] || randomText();
  const login = flags['no-auth'] ? undefined : { user, password: randomText() };
  await serveSftp(flags.listen || '127.0.0.1:0', login, () => connect(source));
}

async function connect({ client, url }: MountSource): Promise<Duplex> {
  const { socket, head } = await client.upgrade(`${url}/sftp`, 'sftp');
  if (head.length > 0) socket.unshift(head);
  return socket;
}

/** sshfs does the mounting and talks SFTP; we are what it takes for its ssh. */
export async function mountWithSshfs(from: MountSource, source: string, target: string): Promise<void> {
  const program = findProgram('sshfs');
  if (program === undefined) throw new Error('sshfs not found. Try SSH SFTP mode using the --listen flag');
  const socket = await connect(from).catch((error: unknown) => {
    throw new Error(`Failed connecting to instance SFTP: ${messageOf(error)}`, { cause: error });
  });
  const child = spawn(program, ['-o', 'slave', `incus.${from.name}:${source}`, target], { stdio: ['pipe', 'pipe', 'inherit'] });
  printLine(`sshfs mounting ${quoted(`${from.name}${source}`)} on ${quoted(target)}`);
  printLine('Press ctrl+c to finish');
  let leaving = false;
  const leave = (): void => {
    leaving = true;
    child.kill('SIGINT'); // makes it unmount
    child.stdin.end();
  };
  process.once('SIGINT', leave);
  child.stdin.on('error', () => undefined); // it may be gone already
  socket.on('error', (error: Error) => {
    if (!leaving) printErrorLine(`I/O copy from instance to sshfs failed: ${error.message}`);
  });
  socket.on('close', () => {
    if (!leaving) printLine('Instance disconnected');
    leave();
  });
  socket.pipe(child.stdin);
  child.stdout.pipe(socket);
  const code = await new Promise<number | null>((resolve, reject) => {
    child.once('error', (error) => reject(startFailure(program, error, 'Reinstall the package sshfs')));
    child.once('close', resolve);
  });
  leaving = true;
  socket.destroy();
  if (code !== 0 && code !== null) throw new Error(`sshfs failed with exit status ${code}`);
  printLine('sshfs has stopped');
}

type Login = { readonly user: string; readonly password: string } | undefined;

/** Runs until it is killed. */
async function serveSftp(address: string, login: Login, backend: () => Promise<Duplex>): Promise<void> {
  const { generateHostKey, serveSshClient } = await import('../../ssh/sftp-server.js');
  const hostKey = generateHostKey();
  const onClient = (socket: Socket): void => {
    const peer = joinHostPort(socket.remoteAddress ?? '', socket.remotePort ?? 0);
    printLine(`SSH client connected ${quoted(peer)}`);
    const onProblem = (message: string): void => printErrorLine(`SSH client ${quoted(peer)} failed: ${message}`);
    serveSshClient(socket, { hostKey, login, connect: backend, onProblem });
    socket.once('close', () => printLine(`SSH client disconnected ${quoted(peer)}`));
  };
  const { host, port: wanted } = parseHostPort(address);
  const server = createServer(onClient);
  await new Promise<void>((_resolve, reject) => {
    server.once('error', (error) => reject(new Error(`Failed to listen for connection: ${error.message}`, { cause: error })));
    server.listen({ port: wanted, ...(host === '' ? {} : { host }) }, () => {
      const { address: own, port } = server.address() as AddressInfo;
      printLine(`SSH SFTP listening on ${joinHostPort(own, port)}`);
      if (login === undefined) printLine('Login without username and password');
      else printLine(`Login with username ${quoted(login.user)} and password ${quoted(login.password)}`);
    });
  });
}
