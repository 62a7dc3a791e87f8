import { Worker } from 'node:worker_threads';
import { Fault, invalid } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { existsSync } from '../host/lanes/blocking.js';
import type { Answer, Request } from './protocol.js';
import { type Document, READERS, type Readers } from './readers.js';

/** Longer ones would keep everybody else waiting for more than some milliseconds. In characters or bytes. */
export const SHORT_DOCUMENT_MAX = 64 * 1024;
const HEAP_MIB_MAX = 512;
/** Three spaces of 4 MiB, as `bin/incusd` sets for the main thread. */
const YOUNG_MIB = 12;
const IDLE_MS = 10_000;

/**
 * Reads what a user handed over: a short document here, a long one in a thread of its own.
 *
 * @throws Fault as the reader does; `invalid` when it needs more memory than one document may
 */
export async function readDocument<K extends keyof Readers>(
  reader: K,
  document: Parameters<Readers[K]>[0],
): Promise<ReturnType<Readers[K]>> {
  const read = READERS[reader] as (document: Document) => ReturnType<Readers[K]>;
  if (lengthOf(document) <= SHORT_DOCUMENT_MAX) return read(document);
  return (await thread.ask({ reader, document })) as ReturnType<Readers[K]>;
}

const lengthOf = (document: Document): number =>
  typeof document === 'object' && 'lists' in document ? document.lists.reduce((sum, { text }) => sum + text.length, 0) : document.length;

interface Waiting {
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: Error) => void;
}

/** Started when it is needed, ended when it no longer is. */
class ReaderThread {
  private worker: Worker | undefined;
  private waiting: Waiting | undefined;
  private last: Promise<unknown> = Promise.resolve();
  private idle: NodeJS.Timeout | undefined;

  /** One after the other, so that a document that breaks the thread takes no other one along. */
  ask(request: Request): Promise<unknown> {
    const answer = this.last.then(() => this.askNow(request));
    this.last = answer.catch(() => undefined);
    return answer;
  }

  private async askNow(request: Request): Promise<unknown> {
    clearTimeout(this.idle);
    const worker = (this.worker ??= this.start());
    worker.ref();
    try {
      const answer = await new Promise<Answer>((resolve, reject) => {
        this.waiting = { resolve, reject };
        worker.postMessage(request);
      });
      if ('value' in answer) return answer.value;
      throw answer.kind === undefined ? new Error(answer.problem) : new Fault(answer.kind, answer.problem);
    } finally {
      this.waiting = undefined;
      this.worker?.unref();
      this.idle = setTimeout(() => this.end(), IDLE_MS).unref();
    }
  }

  private start(): Worker {
    const resourceLimits = { maxOldGenerationSizeMb: HEAP_MIB_MAX, maxYoungGenerationSizeMb: YOUNG_MIB };
    const worker = new Worker(findThread(), { name: 'documents', resourceLimits });
    worker.on('message', (answer: Answer) => this.waiting?.resolve(answer));
    worker.on('error', (error: NodeJS.ErrnoException) => {
      const isTooLarge = error.code === 'ERR_WORKER_OUT_OF_MEMORY';
      this.ended(worker, isTooLarge ? invalid(`The document needs more than ${HEAP_MIB_MAX} MiB of memory to be read`) : error);
    });
    worker.on('exit', () => this.ended(worker, new Error('The thread that reads documents ended')));
    return worker;
  }

  private end(): void {
    const { worker } = this;
    this.worker = undefined;
    void worker?.terminate();
  }

  private ended(worker: Worker, why: Error): void {
    if (this.worker !== worker) return;
    this.worker = undefined;
    this.waiting?.reject(why);
  }
}
const thread = new ReaderThread();

/** Beside this file, or beside the one file that the daemon is bundled to; from sources, what they were compiled to. */
function findThread(): URL {
  const candidates = ['./incusd-documents.cjs', './thread.js', '../../dist/documents/thread.js'].map(
    (path) => new URL(path, import.meta.url),
  );
  const found = candidates.find((url) => existsSync(url));
  invariant(found !== undefined, 'the thread that reads documents was built');
  return found;
}
