import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import { decodeText } from '@incus/base/text-encoding.js';
import { YAML_FILE } from '@incus/client/compose/set-name.js';
import { type YamlSource, yamlSources } from '@incus/client/compose/yaml-value.js';
import { readStdin } from '../../input/key-values.js';
import { systemErrorText } from '../../output/system-error.js';

/** In the order in which Compose looks for them. */
export const COMPOSE_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];
const OVERRIDE_FILES = ['compose.override.yml', 'compose.override.yaml', 'docker-compose.override.yml', 'docker-compose.override.yaml'];

/** @param path A file, a directory, or `-` for standard input. */
export function readDocuments(path: string): YamlSource[] {
  if (path === '-') return yamlSources('standard input', readStdin());
  try {
    const files = statSync(path).isDirectory() ? filesIn(path) : [path];
    return files.flatMap((file) => yamlSources(file, decodeText(readFileSync(file), file)));
  } catch (error) {
    throw new Error(systemErrorText(error) ?? messageOf(error), { cause: error });
  }
}

/** Beside a Compose file, other YAML files belong to the application. */
function filesIn(directory: string): string[] {
  const names = readdirSync(directory);
  const [compose, override] = [COMPOSE_FILES, OVERRIDE_FILES].map((known) => known.find((name) => names.includes(name)));
  if (compose === undefined) return yamlFilesBelow(directory);
  return (override === undefined ? [compose] : [compose, override]).map((name) => join(directory, name));
}

const yamlFilesBelow = (directory: string): string[] =>
  readdirSync(directory)
    .filter((name) => !name.startsWith('.'))
    .sort()
    .flatMap((name) => {
      const path = join(directory, name);
      if (statSync(path, { throwIfNoEntry: false })?.isDirectory()) return yamlFilesBelow(path);
      return YAML_FILE.test(name) ? [path] : [];
    });
