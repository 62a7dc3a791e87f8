import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { clock } from '../../../core/clock.js';
import { payloadOf } from '../protocol/payload.js';
import { DamagedObject, S3Error } from '../protocol/s3-error.js';
import { parseRequest, type S3Request } from '../protocol/s3-request.js';
import { claimOf, type Proof, withoutSignature } from '../protocol/signature.js';
import { ownerOf, sendError, sendResult } from './exchange.js';
import { explained, type LogError } from './explained.js';
import { operationOf } from './operations.js';
import type { Grant, ServedBuckets } from './served-buckets.js';

type Verified = Grant & { readonly proof: Proof };
type Grants = readonly [Verified, ...Verified[]];

/** Incus does not record when a bucket was created. */
const UNKNOWN_DATE = new Date(0).toISOString();

/** How long the rest of a body is read after the reply. */
const DRAIN_MS = { anonymous: 3000, authenticated: 120_000 };
const DISCONNECTED = /^(ABORT_ERR|ECANCELED|ECONNRESET|EPIPE|ERR_STREAM_\w+)$/;

/** Whether the error only says that the connection has ended. */
function isDisconnection(error: unknown): boolean {
  const { name, code = '' } = error as NodeJS.ErrnoException;
  return name === 'AbortError' || DISCONNECTED.test(code);
}

/** Many clients read the reply only after they have sent the whole body. */
function drain(message: IncomingMessage, socket: Socket, limitMs: number): void {
  message.resume();
  if (message.complete || socket.destroyed) return;
  const timer = clock.after(limitMs, () => socket.destroy());
  const cancel = (): void => {
    clearTimeout(timer);
    socket.off('close', cancel);
  };
  socket.once('close', cancel);
  message.once('end', cancel);
}

/** Authenticates S3 requests and runs them. */
export class S3Requests {
  constructor(
    private readonly buckets: ServedBuckets,
    private readonly logError: LogError,
  ) {}

  /** Never rejects. @param awaitsContinue The client sends the body only after `100 Continue`. */
  async serve(message: IncomingMessage, response: ServerResponse, awaitsContinue: boolean): Promise<void> {
    const body = message.iterator({ destroyOnReturn: false }) as AsyncIterableIterator<Buffer>;
    const invited = (): AsyncIterator<Buffer> => {
      if (awaitsContinue) response.writeContinue();
      return body;
    };
    const { socket } = message;
    let drainMs = DRAIN_MS.anonymous;
    // Each pipelined request listens for the end of the connection.
    socket.setMaxListeners(0);
    try {
      const signed = parseRequest(message.method ?? '', message.url ?? '', message.rawHeaders);
      const grants = this.authenticate(signed);
      drainMs = DRAIN_MS.authenticated;
      await this.answer(signed, grants, response, { [Symbol.asyncIterator]: invited });
    } catch (error) {
      const isGone = response.destroyed || socket.destroyed;
      // A download that fails has closed its connection already, and its error must still be logged.
      const refusal = isGone && isDisconnection(error) ? undefined : explained(error, this.logError);
      if (refusal !== undefined && !isGone && !response.writableEnded) sendError(response, refusal);
    }
    await body.return?.();
    drain(message, socket, drainMs);
  }

  private async answer(signed: S3Request, grants: Grants, response: ServerResponse, body: AsyncIterable<Buffer>): Promise<void> {
    const { socket } = response.req;
    const [{ bucket, role, proof }] = grants;
    if (signed.bucket === '') return listBuckets(signed, grants, response);
    const request = withoutSignature(signed);
    const operation = operationOf(request);
    if (role !== 'admin' && operation.reads !== true) throw new S3Error('AccessDenied', 'The key is read-only');
    const gone = new AbortController();
    const abort = (): void => gone.abort();
    const disconnect = (): void => void socket.destroy();
    // A pipelined request that waits for the lock gets no event of its own.
    socket.once('close', abort);
    const run = this.buckets.use(bucket, operation.reads ? 'read' : 'write', gone.signal, async (store, signal) => {
      signal.addEventListener('abort', disconnect);
      const isDeletion = request.method === 'DELETE' || request.query.has('delete');
      if (operation.reads !== true) await store.awaitCount(signal, !isDeletion);
      await operation.run({
        request,
        response,
        store,
        signal,
        payload: (headers = request.headers) => payloadOf({ headers }, proof, body),
      });
    });
    try {
      await run;
    } catch (error) {
      if (error instanceof DamagedObject)
        this.logError({ bucket: bucket.name, project: bucket.project, reason: error.message }, 'refused to serve a damaged object');
      throw error;
    } finally {
      socket.off('close', abort);
    }
  }

  /** The answer does not reveal whether a bucket of a different tenant exists. @throws S3Error */
  private authenticate(request: S3Request): Grants {
    const claim = claimOf(request, clock.nowMs());
    const candidates = this.buckets.grantsOf(claim.accessKey, request.bucket);
    if (candidates.length === 0)
      throw request.bucket === ''
        ? new S3Error('InvalidAccessKeyId', 'No bucket on this server has the access key')
        : new S3Error('AccessDenied', 'The bucket does not exist on this server, or does not have the access key');
    const [first, ...rest] = candidates.flatMap((grant) => {
      const proof = grant.secretKey === '' ? undefined : claim.verify(grant.secretKey);
      return proof === undefined ? [] : [{ ...grant, proof }];
    });
    if (first === undefined) throw new S3Error('SignatureDoesNotMatch', 'The signature does not match. Check the secret key');
    return [first, ...rest];
  }
}

function listBuckets({ method, path }: S3Request, grants: readonly Grant[], response: ServerResponse): void {
  if (method !== 'GET' || path !== '/') throw new S3Error('MethodNotAllowed', 'The URL must begin with the name of a bucket');
  const Bucket = [...new Set(grants.map(({ bucket }) => bucket.name))].map((Name) => ({ Name, CreationDate: UNKNOWN_DATE }));
  sendResult(response, 'ListAllMyBucketsResult', { Owner: ownerOf('incus'), Buckets: { Bucket } });
}
