import { existsSync } from 'node:fs';
import { basename, dirname, resolve } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import { isCompose, readCompose } from '@incus/client/compose/compose-file.js';
import type { Described, Input } from '@incus/client/compose/described.js';
import { setName } from '@incus/client/compose/set-name.js';
import { YamlValue } from '@incus/client/compose/yaml-value.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { localFiles } from './compose/local-files.js';
import { composeServer } from './compose/server-facts.js';
import { describedBy } from './documents.js';
import { imageSources, type SourceOf } from './image-sources.js';
import { COMPOSE_FILES, readDocuments } from './input-files.js';
import { requireSameDirectory } from './compose/stack-directory.js';

export interface Destination {
  readonly cli: Cli;
  readonly client: IncusClient;
  readonly remote: string;
}

export interface InputOptions {
  /** Empty: named after the input. */
  readonly set: string;
  readonly profile?: readonly string[] | undefined;
  /** Their profiles are active too. */
  readonly services?: readonly string[] | undefined;
  readonly 'env-file'?: readonly string[] | undefined;
}

/** @throws Error that names the file and the line */
export async function readInput({ cli, client, remote }: Destination, paths: readonly string[], options: InputOptions): Promise<Input> {
  const { set, profile: profiles = [], 'env-file': environmentFiles = [] } = options;
  const sources = paths.flatMap(readDocuments);
  const [path = '-'] = paths.length === 1 ? paths : [];
  // As a failed export leaves it. Pruning would delete the whole set.
  if (sources.length === 0 && set === '') throw new Error('The input has no documents. To delete a whole stack, name it with --stack');
  const roots = sources.map((source) => YamlValue.of(source));
  if (roots.some(isCompose)) {
    roots.find((root) => root.entries().has('kind'))?.fail('a Compose file cannot be applied together with other documents');
    const { file } = sources[0]!;
    if (paths.length === 1 && sources.some((one) => one.file !== file) && !COMPOSE_FILES.includes(basename(file)))
      throw new Error(
        `${path} has several YAML files, and no compose.yaml. Name the Compose files with -f, in the order in which they override each other`,
      );
    const directory = resolve(existsSync(file) ? dirname(file) : '.');
    const input = await readCompose(
      sources,
      { directory, name: set, profiles, environmentFiles, services: options.services },
      localFiles(),
      await composeServer(cli, client, remote),
    );
    await requireSameDirectory(client, input);
    return input;
  }
  if (profiles.length + environmentFiles.length > 0) throw new Error('--profile and --env-file are only for Compose files');
  const sourceOf = imageSources(cli, client, remote);
  const described = await Promise.all(roots.map(describedBy).map((one) => withSource(one, sourceOf)));
  return { set: set || (path === '-' ? '' : setName(basename(resolve(path)))), described };
}

async function withSource({ object, origin }: Described, sourceOf: SourceOf): Promise<Described> {
  const source =
    object.image === '' ? null : await sourceOf(object.image).catch((error: unknown) => origin.get('image').fail(messageOf(error)));
  return { object: { ...object, source }, origin };
}
