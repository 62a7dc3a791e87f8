import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { delimiter, isAbsolute, join } from 'node:path';
import { quote } from '@incus/api/values/go-text.js';

interface Commands {
  readonly build: readonly string[];
  readonly save: (tag: string, archive: string) => string[];
}

const save: Commands['save'] = (tag, archive) => ['save', '-o', archive, tag];

/** In the order of preference. The OCI format has no HEALTHCHECK. */
const BUILDERS: Readonly<Record<string, Commands>> = {
  // A named builder may keep the image to itself, and `save` would write an earlier one. Without Buildx, the option is unknown.
  docker: { build: process.env['BUILDX_BUILDER'] ? ['build', '--load'] : ['build'], save },
  podman: { build: ['build', '--format=docker'], save },
  buildah: { build: ['build', '--format=docker', '--layers'], save: (tag, archive) => ['push', tag, `docker-archive:${archive}:${tag}`] },
};

export interface Builder extends Commands {
  readonly program: string;
}

function programOnPath(name: string): string | undefined {
  return (process.env['PATH'] ?? '')
    .split(delimiter)
    .filter((directory) => isAbsolute(directory))
    .map((directory) => join(directory, process.platform === 'win32' ? `${name}.exe` : name))
    .find((path) => existsSync(path));
}

/** @throws Error if `INCUS_BUILDER` names none that this client has */
export function findBuilder(): Builder | undefined {
  const wanted = process.env['INCUS_BUILDER'];
  for (const [name, commands] of Object.entries(BUILDERS)) {
    const program = !wanted || wanted === name ? programOnPath(name) : undefined;
    if (program !== undefined) return { ...commands, program };
  }
  if (wanted) throw new Error(`Invalid INCUS_BUILDER ${quote(wanted)}: use docker, podman or buildah, and install it`);
  return undefined;
}

/** Its output goes to standard error. @throws Error unless it succeeds */
export async function runBuilder({ program }: Builder, words: readonly string[]): Promise<void> {
  // Ctrl-C ends the builder, and the caller then removes its files.
  const child = spawn(program, words, { stdio: ['ignore', 2, 2] });
  const interrupt = (): void => void child.kill('SIGINT');
  process.on('SIGINT', interrupt);
  await once(child, 'exit').finally(() => process.off('SIGINT', interrupt));
  if (child.exitCode !== 0) throw new Error(`"${program} ${words[0]}" ended with ${child.signalCode ?? `status ${child.exitCode}`}`);
}
