import { joinedStreams } from '../../host/joined-streams.js';
import { startControlled, SESSION } from '../../host/programs/process.js';
import type { ConsoleSession } from '../sessions.js';
import type { LxcPaths } from './lxc-start.js';

export async function attachConsole(
  paths: LxcPaths,
  key: string,
  size: { readonly width: number; readonly height: number },
): Promise<ConsoleSession> {
  const child = await startControlled([paths.sidecarPath, 'console', paths.lxcPath, key, `${size.width}x${size.height}`], {
    ...SESSION,
    env: { PATH: process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin' },
  });
  child.stderr.resume();
  child.control.resume();
  const stream = joinedStreams(child.stdout, child.stdin);
  stream.on('error', () => undefined);
  return {
    stream,
    closed: child.exited.then(nothing, nothing),
    resize: (width, height) => void (child.control.writable && child.control.write(`w ${width} ${height}\n`)),
    close: () => void child.control.end(),
  };
}

const nothing = (): void => undefined;
