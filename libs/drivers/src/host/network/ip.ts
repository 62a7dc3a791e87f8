import { Fault } from '@incus/base/fault.js';
import { run, runOk } from '../programs/process.js';

/**
 * Runs `ip` commands, one per line and without the leading `ip`, in one process. Stops at the first that fails.
 *
 * Words must not hold blanks, quotes, backslashes or `#`: the batch reader would split them.
 * @throws Fault `internal` naming the line that failed and what `ip` said.
 */
export async function ipBatch(lines: readonly string[]): Promise<void> {
  if (lines.length > 0) await batch(['ip', '-batch', '-'], lines);
}

/** As {@link ipBatch}, for `show` commands: one list of JSON objects per line. */
export async function ipShow(lines: readonly string[]): Promise<unknown[][]> {
  const output = await batch(['ip', '-d', '-s', '-j', '-batch', '-'], lines);
  const documents = output.split('\n').filter((line) => line.trim() !== '');
  return documents.map((line) => {
    const parsed: unknown = JSON.parse(line);
    // `ip` prints an empty object for families without an entry.
    return Array.isArray(parsed)
      ? parsed.filter((entry: unknown) => typeof entry === 'object' && entry !== null && Object.keys(entry).length > 0)
      : [];
  });
}

/** What `ip` says when an entry, or its interface, does not exist. */
const IS_GONE = /No such process|No such file or directory|No such device|Cannot find device|table does not exist/;

/** Deletes routes or neighbour entries. Tolerates one that is gone already, and no other error. @throws Fault `internal` */
export async function ipDelete(lines: readonly string[]): Promise<void> {
  for (const line of lines)
    await ipBatch([line]).catch((error: unknown) => {
      if (!(error instanceof Fault && IS_GONE.test(error.message))) throw error;
    });
}

/** Runs all lines in one process, for entries that are replaced or deleted. Tolerates one that is gone already. @throws Fault `internal` */
export async function changeEntries(program: 'ip' | 'bridge', lines: readonly string[]): Promise<void> {
  if (lines.length === 0) return;
  const { exitCode, stderr } = await run([program, '-force', '-batch', '-'], { input: inputOf(lines), timeoutMs: 60_000 });
  if (exitCode === 0) return;
  const failures = [...stderr.matchAll(/([^]*?)Command failed -:(\d+)/g)].map(
    ([, said = '', at]) => [said, lines[Number(at) - 1] ?? ''] as const,
  );
  const [said, line] = failures.find(([text, one]) => !(one.includes(' del ') && IS_GONE.test(text))) ?? [stderr, undefined];
  if (line === undefined && failures.length > 0) return;
  throw new Fault('internal', `Failed to run: ${program} ${line ?? lines[0]}: exit status ${exitCode} (${said.trim()})`);
}

/** The forwarding entries of a port of a bridge, and those of the interface itself. */
export async function forwardingEntries(port: string): Promise<unknown[]> {
  const output = await runOk(['bridge', '-j', 'fdb', 'show', 'dev', port], { timeoutMs: 20_000, outputBytesMax: 64 * 1024 * 1024 });
  return JSON.parse(output.trim() || '[]') as unknown[];
}

export interface DefaultRoute {
  readonly dev?: string;
  readonly gateway?: string;
}

/** Of several next hops, the first. */
export async function defaultRoute(family: 4 | 6): Promise<DefaultRoute | undefined> {
  // Not in a batch: a default route there is always that of IPv4.
  const output = await runOk(['ip', `-${family}`, '-j', 'route', 'show', 'default'], { timeoutMs: 20_000 });
  const routes = JSON.parse(output.trim() || '[]') as readonly (DefaultRoute & { readonly nexthops?: DefaultRoute[] })[];
  return routes[0]?.nexthops?.[0] ?? routes[0];
}

function inputOf(lines: readonly string[]): string {
  const broken = lines.find((line) => /[\r\n]/.test(line));
  if (broken !== undefined) throw new Fault('invalid', `Line breaks are not allowed in names and addresses: ${JSON.stringify(broken)}`);
  return `${lines.join('\n')}\n`;
}

async function batch(argv: readonly [string, ...string[]], lines: readonly string[]): Promise<string> {
  const result = await run(argv, { input: inputOf(lines), timeoutMs: 20_000, outputBytesMax: 64 * 1024 * 1024 });
  if (result.exitCode === 0) return result.stdout;
  const said = result.stderr.trim();
  const lineNumber = Number(/^Command failed -:(\d+)$/m.exec(said)?.[1] ?? '0');
  const line = lines[lineNumber - 1] ?? lines.join('; ');
  const reason = said.replace(/\s*Command failed -:\d+\s*$/, '');
  throw new Fault('internal', `Failed to run: ip ${line}: exit status ${result.exitCode} (${reason})`, { argv, lines });
}
