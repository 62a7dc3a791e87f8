/** Reads Compose files into one model, as `docker compose config` does. Each value keeps its file and line. */
import { messageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { type YamlSource, yamlSources, YamlValue } from '../yaml-value.js';
import { withEnvironmentFiles, withFilesRead } from './environment.js';
import { type ComposeFiles, readText } from './files.js';
import { withLongForms } from './long-forms.js';
import { dropsEarlier, finished, merged } from './merge.js';
import { Variables } from './variables.js';

export interface LoadOptions {
  /** Of the first file. */
  readonly directory: string;
  /** Empty: from the variables, the files or the directory. */
  readonly name: string;
  readonly profiles: readonly string[];
  /** The profiles of these services are active too. */
  readonly services?: readonly string[] | undefined;
  /** Instead of `.env`. */
  readonly environmentFiles: readonly string[];
}

export interface Project {
  /** As Compose names it. */
  readonly name: string;
  /** As the user wrote it. Empty: it is that of the directory. */
  readonly givenName: string;
  /** Has only the services of the active profiles. */
  readonly root: YamlValue;
  readonly inactiveServices: ReadonlyMap<string, YamlValue>;
  readonly usedVariables?: ReadonlySet<string>;
}

const RESOURCES = ['services', 'volumes', 'networks', 'secrets', 'configs'];

/** What the files of one project, or of one `include`, share. */
interface Scope {
  readonly directory: string;
  readonly variables: Variables;
  /** The files that include these. */
  readonly parents: readonly string[];
}

function interpolated(value: YamlValue, variables: Variables): YamlValue {
  if (value.kind !== 'scalar') return value.map((inner) => interpolated(inner, variables));
  try {
    return value.text().includes('$') ? value.with(variables.expand(value.text())) : value;
  } catch (error) {
    return value.fail(messageOf(error));
  }
}

function fileModel(source: YamlSource, { directory, variables }: Scope): YamlValue {
  const root = YamlValue.of({ ...source, directory });
  return withLongForms(
    root.map((value, key) => {
      const read = key.startsWith('x-') ? ownPart(key, value) : value;
      return read && interpolated(read, variables);
    }),
    variables,
  );
}

const withField = (map: YamlValue, name: string, value: YamlValue | undefined): YamlValue =>
  map.withFields({ ...Object.fromEntries(map.entries()), [name]: value });

class Loader {
  constructor(private readonly files: ComposeFiles) {}

  model(sources: readonly YamlSource[], scope: Scope): YamlValue {
    const models = sources.map((source) => {
      const root = this.withIncluded(fileModel(source, scope), scope);
      const services = root.get('services').map((_, name) => this.extended(root, name, scope, []));
      return withField(root, 'services', services);
    });
    return finished(models.reduce((base, over) => merged(base, over)));
  }

  private sourcesAt(path: YamlValue): [YamlSource, ...YamlSource[]] {
    const file = this.files.resolve(path.directory, path.text());
    if (/^(\w+:\/\/|git@)/.test(path.text())) path.fail('a URL is not supported. Download the file, and name its path');
    if (this.files.stat(file)?.kind !== 'file') path.fail(`the file ${file} does not exist`);
    const [first, ...rest] = yamlSources(file, readText(this.files, file));
    return first === undefined ? path.fail(`the file ${file} is empty`) : [first, ...rest];
  }

  /** @param chain The places of the services that extend this one. */
  private extended(root: YamlValue, name: string, scope: Scope, chain: readonly string[]): YamlValue {
    const service = root.get('services').get(name);
    const link = service.get('extends');
    if (!link.isGiven) return service;
    const [file, baseName, step] = [link.get('file'), link.get('service').text(), `${service.place} ${name}`];
    if (chain.includes(step)) link.fail('the service extends itself, directly or through others');
    const [source] = file.isGiven ? this.sourcesAt(file) : [];
    const baseRoot = source === undefined ? root : fileModel(source, { ...scope, directory: this.files.resolve(source.file, '..') });
    if (!baseRoot.get('services').entries().has(baseName)) link.fail(`${source?.file ?? 'this file'} has no service ${quote(baseName)}`);
    return merged(this.extended(baseRoot, baseName, scope, [...chain, step]), withField(service, 'extends', undefined), 'services/*');
  }

  /** The including file overrides what it includes. */
  private withIncluded(root: YamlValue, scope: Scope): YamlValue {
    let result = withField(root, 'include', undefined);
    for (const entry of root.get('include').items()) {
      const included = this.included(entry, scope);
      const protection = included.get('x-incus').get('protection');
      if (protection.isGiven && !root.get('x-incus').get('protection').isGiven)
        this.files.warn(protection.problem('this has no effect in an included file. Write it in the file that includes it'));
      for (const kind of RESOURCES) {
        const [own, added] = [result.get(kind), included.get(kind).entries()];
        const overridden = own.map((value, name) => (added.has(name) ? merged(added.get(name)!, value, `${kind}/${name}`) : value));
        result = withField(result, kind, own.with(new Map([...added, ...overridden.entries()])));
      }
    }
    return result;
  }

  private included(entry: YamlValue, { variables, parents }: Scope): YamlValue {
    const { files } = this;
    const sources = entry
      .get('path')
      .items()
      .flatMap((path) => this.sourcesAt(path));
    const { file } = sources[0] ?? entry.fail('expected the path of a file');
    if (parents.includes(file)) entry.fail(`${file} includes itself, directly or through others`);
    const given = entry.get('project_directory').text();
    const directory = given === '' ? files.resolve(file, '..') : files.resolve(entry.directory, given);
    const paths = entry
      .get('env_file')
      .texts()
      .map((path) => files.resolve(entry.directory, path));
    return this.model(sources, {
      directory,
      variables: withEnvironmentFiles(variables, files, directory, paths),
      parents: [...parents, file],
    });
  }
}

/** @param sources At least one. Later ones override earlier ones. @throws Error that names the file and the line */
export function loadProject(sources: readonly YamlSource[], options: LoadOptions, files: ComposeFiles): Project {
  const { directory } = options;
  const outer = withEnvironmentFiles(
    new Variables(new Map()).with(Object.entries(files.environment)),
    files,
    directory,
    options.environmentFiles,
  );
  const written = sources.map((source) => YamlValue.of(source).get('name')).findLast((value) => value.isGiven);
  const givenName = options.name || outer.get('COMPOSE_PROJECT_NAME') || (written === undefined ? '' : interpolated(written, outer).text());
  const name = (givenName || directory.replace(/^.*[/\\]/, ''))
    .toLowerCase()
    .replace(/[^-\w]/g, '')
    .replace(/^[-_]+/, '');
  const variables = outer.overriding('COMPOSE_PROJECT_NAME', name);
  const root = new Loader(files).model(sources, { directory, variables, parents: [] });
  const active =
    options.profiles.length > 0 ? options.profiles : (variables.get('COMPOSE_PROFILES') ?? '').split(',').map((one) => one.trim());
  const implied = (options.services ?? []).flatMap((key) => root.get('services').get(key).get('profiles').texts());
  const isActive = (profiles: readonly string[]): boolean =>
    profiles.length === 0 || active.includes('*') || profiles.some((one) => active.includes(one) || implied.includes(one));
  const all = root.get('services');
  const services = all.map((service) => (isActive(service.get('profiles').texts()) ? withFilesRead(service, files, variables) : undefined));
  if (variables.unset.size > 0)
    files.warn(`${sources[0]?.file}: these variables are not set, and count as empty: ${[...variables.unset].join(', ')}`);
  const inactiveServices = new Map([...all.entries()].filter(([key]) => !services.entries().has(key)));
  return { name, givenName, root: withField(root, 'services', services), inactiveServices, usedVariables: variables.used };
}

/** Files keep their anchors below keys that begin with `x-`, so only `x-incus.protection` is read of them, with its misspellings. */
function ownPart(key: string, value: YamlValue): YamlValue | undefined {
  if (key !== 'x-incus') return undefined;
  if (value.kind !== 'map') return dropsEarlier(value) ? value.with(undefined) : undefined;
  const own = value.map((inner, name) => (/^protec/i.test(name) && (inner.isGiven || dropsEarlier(inner)) ? inner : undefined));
  return own.entries().size > 0 || dropsEarlier(value) ? own : undefined;
}
