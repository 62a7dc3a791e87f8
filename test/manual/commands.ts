/** Finds the commands in the pages of the manual. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export const ROOT = join(import.meta.dirname, '../..');

export interface PageCommand {
  /** As printed, with its comment, continuation lines and here-document. */
  readonly text: string;
  /** Line of the page on which it begins. */
  readonly line: number;
  /** Lines of a transcript that are typed into the command, at the prompt `#` of the shell that it opens. */
  readonly typed: readonly string[];
}

/** The commands of shell blocks, and those after a prompt (`$`, `laptop$`) in `text` blocks, which also show output. */
export function commandsOf(markdown: string): PageCommand[] {
  return Array.from(markdown.matchAll(/^([ \t]*)```(sh|bash|shell|console|text)\n(.*?)^[ \t]*```$/gms)).flatMap((block) => {
    const [, indent = '', kind, body = ''] = block;
    const lines = body.split('\n').map((line) => (line.startsWith(indent) ? line.slice(indent.length) : line));
    const first = markdown.slice(0, block.index).split('\n').length + 1;
    return kind === 'text' || kind === 'console' ? inTranscript(lines, first) : inScript(lines, first);
  });
}

const hasOpenQuote = (text: string): boolean =>
  /^(?:[^"'\\#]|(?<=\S)#|\\.|"(?:[^"\\]|\\.)*"|'[^']*')*(?:"(?:[^"\\]|\\.)*|'[^']*)$/s.test(text);

function inScript(lines: readonly string[], first: number): PageCommand[] {
  const commands: PageCommand[] = [];
  for (let at = 0; at < lines.length; at++) {
    const start = at;
    if (/^\s*(#|$)/.test(lines[at] ?? '')) continue;
    while (at < lines.length && (lines[at]?.endsWith('\\') === true || hasOpenQuote(lines.slice(start, at + 1).join('\n')))) at++;
    const end = /(?<!<)<<-?'?(\w+)/.exec(lines[at] ?? '')?.[1];
    if (end !== undefined) at = lines.indexOf(end, at);
    if (at < 0) throw new Error(`The here-document in line ${first + start} has no end`);
    commands.push({ text: lines.slice(start, at + 1).join('\n'), line: first + start, typed: [] });
  }
  return commands;
}

function inTranscript(lines: readonly string[], first: number): PageCommand[] {
  const commands: (PageCommand & { readonly typed: string[] })[] = [];
  for (const [at, line] of lines.entries()) {
    const text = /^\w*\$ (.*)$/.exec(line)?.[1];
    if (text !== undefined) commands.push({ text, line: first + at, typed: [] });
    else if (line.startsWith('# ')) commands.at(-1)?.typed.push(line.slice(2));
  }
  return commands;
}

/** The commands of each page that has any, by its path in the repository. */
export function pagesWithCommands(): ReadonlyMap<string, readonly PageCommand[]> {
  const docs = readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.md'));
  const pages = ['README.md', ...docs.toSorted().map((name) => `docs/${name}`)];
  const found = pages.map((page) => [page, commandsOf(readFileSync(join(ROOT, page), 'utf8'))] as const);
  return new Map(found.filter(([, commands]) => commands.length > 0));
}
