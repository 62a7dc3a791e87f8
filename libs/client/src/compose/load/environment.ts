import { quote } from '@incus/api/values/go-text.js';
import { parseComposeEnvironment, type Variable } from '@incus/base/environment-text.js';
import type { YamlValue } from '../yaml-value.js';
import { type ComposeFiles, readText } from './files.js';
import type { Variables } from './variables.js';

const variablesIn = (files: ComposeFiles, path: string, variables: Variables): Variable[] =>
  parseComposeEnvironment(readText(files, path), path, (text, earlier) => variables.with(earlier).expand(text));

/** Adds the variables of these files, or else of `.env` in the directory. Later files win, and `outer` wins over all. */
export function withEnvironmentFiles(outer: Variables, files: ComposeFiles, directory: string, paths: readonly string[]): Variables {
  const standard = files.resolve(directory, '.env');
  const read: Variable[] = [];
  for (const path of paths.length === 0 && files.stat(standard)?.kind === 'file' ? [standard] : paths)
    read.push(...variablesIn(files, path, outer.with(read)));
  return outer.with(read);
}

/** `format: raw` knows no quotes and no variables. */
const rawVariables = (text: string): Variable[] =>
  text
    .split(/\r?\n/)
    .map((line) => line.trimStart().split('='))
    .filter(([name = '']) => /^[^#]/.test(name))
    .map(([name = '', ...rest]) => [name, rest.length === 0 ? undefined : rest.join('=')]);

/** The pairs of the files, and over them those that the service has itself. */
function withPairsOf(own: YamlValue, entries: readonly YamlValue[], files: ComposeFiles, variables: Variables): YamlValue {
  const given = [...own.entries()].map(([name, value]): Variable => [name, value.isGiven ? value.text() : undefined]);
  const read: Variable[] = [];
  for (const entry of entries) {
    const [path, format] = [files.resolve(entry.directory, entry.get('path').text()), entry.get('format').text()];
    const unknown = [...entry.entries().keys()].find((key) => !['path', 'required', 'format'].includes(key));
    if (unknown !== undefined) entry.get(unknown).fail('not supported');
    if (!['', 'raw'].includes(format)) entry.fail(`the format ${quote(format)} is not supported. Use raw, or leave it out`);
    if (files.stat(path) === undefined) {
      if (entry.get('required').flag(true)) entry.fail(`${path} does not exist`);
      continue;
    }
    const found = format === 'raw' ? rawVariables(readText(files, path)) : variablesIn(files, path, variables.with(given).with(read));
    read.push(...found.map(([name, value]): Variable => [name, value ?? variables.get(name)]).filter(([, value]) => value !== undefined));
  }
  return own.with(new Map([...read.map(([name, value]) => [name, own.part(value)] as const), ...own.entries()]));
}

/** A service with its `env_file` in `environment`, and its `label_file` in `labels`. */
export function withFilesRead(service: YamlValue, files: ComposeFiles, variables: Variables): YamlValue {
  const labelFiles = service
    .get('label_file')
    .items()
    .map((path) => path.withFields({ path }));
  return service.withFields({
    ...Object.fromEntries(service.entries()),
    ...{ env_file: undefined, label_file: undefined },
    environment: withPairsOf(service.get('environment'), service.get('env_file').items(), files, variables),
    labels: withPairsOf(service.get('labels'), labelFiles, files, variables),
  });
}
