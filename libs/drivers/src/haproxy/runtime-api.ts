/** HAProxy's runtime API, through the socket of the master. It also reaches old workers, which serve their connections after a reload. */
import { Fault } from '@incus/base/fault.js';
import { connectToSocket } from '../host/sockets/unix-connection.js';

export const MASTER_SOCKET = 'master.sock';
export const ANY_ANSWER = /^/;
const ANSWER_MS_MAX = 20_000;

export interface RuntimeCommand {
  /** One command. The caller has validated its words. */
  readonly line: string;
  /** With the line, it must fit into HAProxy's buffer of 16 kB. */
  readonly payload?: string;
  /** The answer of a success. Default: none. */
  readonly expect?: RegExp;
  /** What an error says instead of the command and of HAProxy's answer, which repeats it. For one that has secrets. */
  readonly discreetly?: string;
}

export interface Workers {
  /** Counts failed ones too. */
  readonly reloads: number;
  /** Process IDs, the newest first. */
  readonly pids: readonly number[];
}

function textOf({ line, payload, discreetly = line }: RuntimeCommand): string {
  if (/[^ -~]|[;\\]|<</.test(line)) throw new Fault('internal', `Invalid HAProxy command ${JSON.stringify(discreetly)}`);
  if (payload === undefined) return line;
  // An empty line would end the payload, and the rest would be commands.
  return [`${line} <<`, ...payload.split(/[\r\n]+/).filter((part) => part.trim() !== ''), ''].join('\n');
}

export class RuntimeApi {
  constructor(private readonly directory: string) {}

  async workers(): Promise<Workers> {
    const answer = await this.exchange('show proc');
    // HAProxy 2.4 has a further column before the reloads.
    const rows = [...answer.matchAll(/^(\d+) +(master|worker) .*?(\d+) +(?:\[failed: \d+\] +)?\d+d\d+h/gm)]
      .map(([, pid, type, reloads]) => ({ pid: Number(pid), type, reloads: Number(reloads) }))
      .sort((a, b) => a.reloads - b.reloads);
    const master = rows.find(({ type }) => type === 'master');
    if (master === undefined) throw new Fault('unavailable', 'HAProxy did not list its workers');
    return { reloads: master.reloads, pids: rows.filter((row) => row !== master).map(({ pid }) => pid) };
  }

  /** @returns The answer of one worker. */
  async ask(pid: number, command: RuntimeCommand): Promise<string> {
    const answer = await this.exchange(`@!${pid} ${textOf(command)}`);
    if ((command.expect ?? /^$/).test(answer)) return answer;
    if (command.discreetly !== undefined) throw new Fault('internal', `HAProxy refused "${command.discreetly}"`);
    throw new Fault('internal', `HAProxy refused "${command.line}": ${answer || 'no answer'}`);
  }

  /** Does work for each worker, the newest first. An old one that ends during its work is left out. */
  async forEachWorker<T>(work: (pid: number, isCurrent: boolean) => Promise<T>): Promise<T[]> {
    const results: T[] = [];
    for (const [index, pid] of (await this.workers()).pids.entries()) {
      try {
        results.push(await work(pid, index === 0));
      } catch (error) {
        if (index === 0 || (await this.workers()).pids.includes(pid)) throw error;
      }
    }
    return results;
  }

  /**
   * An old worker keeps its connections for up to a day. One that runs a configuration which we cannot update would serve them by old rules.
   * @param isForeign Gets the names of its tables. @returns Whether it was ended.
   */
  async endIfForeign(pid: number, isForeign: (tables: readonly string[]) => boolean): Promise<boolean> {
    const answer = await this.ask(pid, { line: 'show table', expect: /^# table/ });
    const tables = Array.from(answer.matchAll(/^# table: ([^,]+),/gm), ([, name = '']) => name);
    return isForeign(tables) && process.kill(pid, 'SIGTERM');
  }

  private async exchange(text: string): Promise<string> {
    const socket = await connectToSocket(this.directory, MASTER_SOCKET);
    socket.setTimeout(ANSWER_MS_MAX, () => socket.destroy(new Fault('unavailable', 'HAProxy does not answer')));
    socket.setEncoding('utf8').end(`${text}\n`);
    return (await socket.toArray()).join('').trim();
  }
}
