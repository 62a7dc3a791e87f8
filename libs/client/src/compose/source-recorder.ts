import type { StackFile, StackSource } from '@incus/api/server/stack-source.js';
import type { ComposeFiles, FileFacts } from './load/files.js';
import type { LoadOptions } from './load/project.js';
import { base64Of } from './translate/sent-files.js';
import type { YamlSource } from './yaml-value.js';

/** Notes what a translation reads, so that any client can repeat it. */
export class SourceRecorder implements ComposeFiles {
  readonly environment: ComposeFiles['environment'];
  readonly trees: ComposeFiles['trees'];
  private readonly seen = new Map<string, StackFile>();

  constructor(private readonly files: ComposeFiles) {
    this.environment = files.environment;
    this.trees = files.trees;
  }

  resolve(directory: string, path: string): string {
    return this.files.resolve(directory, path);
  }

  stat(path: string): FileFacts | undefined {
    const facts = this.files.stat(path);
    if (facts !== undefined) this.note(path, facts);
    return facts;
  }

  read(path: string): Uint8Array {
    const bytes = this.files.read(path);
    this.note(path, { mode: 0o644, uid: 0, gid: 0, ...this.files.stat(path), kind: 'file' }, base64Of(bytes));
    return bytes;
  }

  list(directory: string): string[] {
    return this.files.list(directory);
  }

  warn(text: string): void {
    this.files.warn(text);
  }

  /** @param used The names of the variables that the files have asked for. */
  sourceOf(documents: readonly YamlSource[], options: LoadOptions, used: ReadonlySet<string>, isOnServer: boolean): StackSource {
    const texts = new Map(documents.map(({ file, text = '' }) => [file, text]));
    const variables = Object.entries(this.environment).filter(([name, value]) => used.has(name) && value !== undefined);
    return {
      compose: withNames([...texts]),
      files: [...this.seen.values()],
      directory: this.portable(options.directory),
      home: this.portable('~'),
      on_server: isOnServer,
      variables: Object.fromEntries(variables.map(([name, value = '']) => [name, value] as const).sort(([a], [b]) => (a < b ? -1 : 1))),
      profiles: options.profiles,
      environment_files: options.environmentFiles.map((path) => this.portable(path)),
    };
  }

  private note(given: string, { kind, mode, uid, gid }: Omit<FileFacts, 'size'>, content?: string): void {
    const path = this.portable(given);
    this.seen.set(path, { path, kind, mode, uid, gid, content: content ?? this.seen.get(path)?.content ?? null });
  }

  /** A path of Windows becomes one with slashes. */
  private portable(given: string): string {
    const path = this.resolve('.', given);
    return /^(\w:|\\)\\/.test(path) ? `/${path}`.replace(/[/\\]+/g, '/') : path;
  }
}

/** Files of the same name in different directories get a number. */
function withNames(texts: readonly (readonly [file: string, text: string])[]): StackSource['compose'] {
  const names = texts.map(([file]) => (file === 'standard input' ? 'compose.yaml' : file.replace(/^.*[/\\]/, '')));
  return names.map((name, index) => ({
    name: names.indexOf(name) === index ? name : `${index + 1}-${name}`,
    text: texts[index]?.[1] ?? '',
  }));
}
