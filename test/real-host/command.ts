import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import type { CommandResult } from '../fixtures/daemon.js';

const TIMEOUT_MS = 2_400_000;

/** Does not block, because this process passes on the server's requests to the registry. */
export async function execute([program = '', ...args]: readonly string[]): Promise<CommandResult> {
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'], timeout: TIMEOUT_MS });
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')]);
  return { status: child.exitCode ?? 128, stdout: stdout.trim(), stderr: stderr.trim() };
}

/** @throws Error with the command's output if it failed */
export function outputOf(command: string, { status, stdout, stderr }: CommandResult): string {
  if (status !== 0) throw new Error(`${command}\nended with status ${status}:\n${stdout}\n${stderr}`);
  return stdout;
}

/** One word of a shell command. */
export const quote = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`;
