/** The calls between the daemon and its S3 process: lines of JSON on the standard streams of that process. */
import type { Readable, Writable } from 'node:stream';
import { z } from 'zod';
import { messageOf } from '@incus/base/fault.js';
import type { BucketGrant } from '@incus/db/repositories/storage/storage-bucket-keys.repository.js';

export interface ServedBucket {
  readonly id: string;
  readonly name: string;
  readonly project: string;
  /** Undefined: no limit. */
  readonly bytesMax?: number | undefined;
  readonly grants: readonly Omit<BucketGrant, 'bucketId'>[];
}

export interface S3Setup {
  readonly tls: { readonly cert: string; readonly key: string };
  readonly buckets: readonly ServedBucket[];
}

/** From the daemon. */
export type Order =
  | { readonly do: 'setup'; readonly setup: S3Setup }
  | { readonly do: 'close'; readonly id: string }
  /** The changes of a bucket wait from the answer until the `resume` with the same token. */
  | { readonly do: 'pause'; readonly id: string; readonly token: string }
  | { readonly do: 'resume'; readonly token: string };

/** From the S3 process, which the daemon does not trust. */
export const RequestSchema = z.discriminatedUnion('do', [
  z.object({ do: z.literal('ready') }),
  /** Answered with an {@link Opened}. */
  z.object({ do: z.literal('open'), id: z.string() }),
  z.object({ do: z.literal('own'), id: z.string() }),
  z.object({
    do: z.literal('log'),
    message: z.string(),
    fields: z.partialRecord(z.enum(['err', 'bucket', 'project', 'reason']), z.unknown()),
  }),
]);
export type Request = z.infer<typeof RequestSchema>;
export type Opened = { readonly path: string } | { readonly code: string; readonly message: string };

const LineSchema = z.union([
  z.object({ call: z.number(), body: z.unknown() }),
  z.object({ answers: z.number(), body: z.unknown().optional(), error: z.string().optional() }),
]);

/** Both sides call and answer. Calls arrive in their order. */
export class Calls<Sent> {
  private readonly waiting = new Map<number, { resolve(body: unknown): void; reject(error: Error): void }>();
  private lastNumber = 0;
  private failure: Error | undefined;
  /** Resolves with the reason when the other side has ended, or has sent something invalid. */
  readonly ended: Promise<Error>;

  constructor(
    input: Readable,
    private readonly output: Writable,
    private readonly answer: (body: unknown) => unknown,
    lineLengthMax: number,
  ) {
    this.ended = this.listen(input, lineLengthMax).then(
      () => this.end(new Error('The connection to the S3 process has ended')),
      (error: Error) => this.end(error),
    );
  }

  call(body: Sent): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (this.failure !== undefined) return reject(this.failure);
      this.waiting.set(++this.lastNumber, { resolve, reject });
      this.send({ call: this.lastNumber, body });
    });
  }

  private send(line: z.infer<typeof LineSchema>): void {
    this.output.write(`${JSON.stringify(line)}\n`);
  }

  private async listen(input: Readable, lineLengthMax: number): Promise<void> {
    let rest = '';
    for await (const text of input.setEncoding('utf8') as AsyncIterable<string>) {
      const lines = text.split('\n');
      lines[0] = `${rest}${lines[0]}`;
      rest = lines.pop() ?? '';
      if (rest.length > lineLengthMax) throw new Error(`A message has more than ${lineLengthMax} characters`);
      for (const line of lines) this.hear(LineSchema.parse(JSON.parse(line)));
    }
  }

  private hear(line: z.infer<typeof LineSchema>): void {
    if ('call' in line) {
      new Promise((resolve) => resolve(this.answer(line.body))).then(
        (body) => this.send({ answers: line.call, body }),
        (error: unknown) => this.send({ answers: line.call, error: messageOf(error) }),
      );
      return;
    }
    const waiter = this.waiting.get(line.answers);
    this.waiting.delete(line.answers);
    if (line.error === undefined) waiter?.resolve(line.body);
    else waiter?.reject(new Error(line.error));
  }

  private end(failure: Error): Error {
    this.failure = failure;
    for (const waiter of this.waiting.values()) waiter.reject(failure);
    this.waiting.clear();
    return failure;
  }
}
