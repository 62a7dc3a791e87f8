import type { Operation } from '@incus/api/server/operation.js';
import { type Envelope, isFinalStatus } from '@incus/api/values/envelope.js';
import { ApiError, ConnectError, hasStatus, OperationError } from './api-error.js';
import { appendQuery, type CallOptions, path, type Reply, type Versioned } from './calls.js';
import { warningsOf } from './reply-warnings.js';
import { expiredOperation, hasExpired } from './expired-operation.js';

export interface FetchClientOptions {
  /** Empty: the origin of the page. */
  readonly baseUrl?: string | undefined;
  /** Asked before every request. */
  readonly headers?: (() => Readonly<Record<string, string>>) | undefined;
  /** Called for each warning on a successful reply or operation. */
  readonly onWarning?: ((text: string, isOfRead: boolean) => void) | undefined;
}

export interface WaitOptions {
  readonly signal?: AbortSignal | undefined;
  /** Called with the state of the operation about once a second. */
  readonly onProgress?: ((operation: Operation) => void) | undefined;
}

/** Short, because proxies end silent requests, and a browser has only six connections to a server. */
const WAIT_SECONDS = 1;
/** The server's answer when that time is over. */
const NOT_YET = 'context deadline exceeded';
/** A second apart. */
const INTERRUPTED_ATTEMPTS = 30;

/** A client on `fetch`, for browsers. It imports nothing from Node. */
export class FetchClient {
  constructor(private readonly options: FetchClientOptions = {}) {}

  async get<T>(url: string, options?: CallOptions): Promise<Versioned<T>> {
    const { envelope, etag } = await this.call<T>('GET', url, options);
    return { value: envelope.metadata, etag };
  }

  /** For a read that must work without a majority too: a member that has none then answers from its own copy. */
  async getEvenIfStale<T>(url: string, options: CallOptions = {}): Promise<Versioned<T>> {
    try {
      return await this.get<T>(url, options);
    } catch (error) {
      if (!hasStatus(error, 503)) throw error;
      return this.get<T>(url, { ...options, headers: { ...options.headers, 'cache-control': 'max-stale' } });
    }
  }

  async call<T>(method: string, url: string, options?: CallOptions): Promise<Reply<T>> {
    const response = await this.send(method, url, options);
    const envelope = envelopeOf<T>(response.status, await reaching(response.text(), options?.signal));
    return { envelope, etag: response.headers.get('etag') ?? '', location: response.headers.get('location') ?? '' };
  }

  /** For replies that are not envelopes: files and logs. A refusal is thrown. */
  async send(method: string, url: string, { body, etag, query = {}, headers, signal }: CallOptions = {}): Promise<Response> {
    const isBytes = body instanceof Blob;
    const sent = fetch(`${this.options.baseUrl ?? ''}${appendQuery(url, query)}`, {
      method,
      signal,
      body: isBytes || body === undefined ? body : JSON.stringify(body),
      headers: {
        ...this.options.headers?.(),
        ...(body === undefined ? {} : { 'content-type': isBytes ? 'application/octet-stream' : 'application/json' }),
        ...(etag ? { 'if-match': etag } : {}),
        ...headers,
      },
    });
    const response = await reaching(sent, signal);
    if (!response.ok) envelopeOf(response.status, await reaching(response.text(), signal));
    for (const text of warningsOf({ 'x-incus-warning': response.headers.get('x-incus-warning') ?? '' }))
      this.options.onWarning?.(text, method === 'GET');
    return response;
  }

  /**
   * Waits for the end of an operation.
   * @throws OperationError or ApiError with the server's text when it failed
   */
  async wait(started: Operation, { signal, onProgress }: WaitOptions = {}): Promise<Operation> {
    let operation = started;
    while (!isFinalStatus(operation.status_code)) {
      onProgress?.(operation);
      operation = await this.stateOf(started.id, signal);
    }
    if (operation.status !== 'Success') throw new OperationError(operation.err || `Operation ${operation.status.toLowerCase()}`, operation);
    const warning = operation.metadata?.['x_warning'];
    if (typeof warning === 'string') this.options.onWarning?.(warning, false);
    return operation;
  }

  /** The work goes on while its server cannot be reached, so a short interruption is not its failure. */
  private async stateOf(id: string, signal: AbortSignal | undefined): Promise<Operation> {
    const url = path`/1.0/operations/${id}`;
    let failure: unknown;
    try {
      return (await this.get<Operation>(`${url}/wait`, { query: { timeout: WAIT_SECONDS }, signal })).value;
    } catch (error) {
      if (!isInterruption(error) && !hasExpired(error) && !(error instanceof ApiError && error.message === NOT_YET)) throw error;
    }
    for (let attempt = 0; attempt < INTERRUPTED_ATTEMPTS; attempt++) {
      if (attempt > 0) await new Promise((resolve) => setTimeout(resolve, WAIT_SECONDS * 1000));
      try {
        return await this.lookUp(id, signal);
      } catch (error) {
        if (!isInterruption(error)) throw error;
        failure = error;
      }
    }
    throw failure;
  }

  /** The state of an operation, also of one that has ended long ago. */
  async lookUp(id: string, signal?: AbortSignal): Promise<Operation> {
    try {
      return (await this.get<Operation>(path`/1.0/operations/${id}`, { signal })).value;
    } catch (error) {
      if (!hasStatus(error, 404)) throw error;
      return expiredOperation(this, id, signal);
    }
  }
}

const isInterruption = (error: unknown): boolean =>
  error instanceof ConnectError || [429, 502, 503, 504].some((status) => hasStatus(error, status));

/** @throws ApiError for a refusal, and for a body that is not from an Incus server, such as the error page of a proxy */
export function envelopeOf<T>(status: number, text: string): Envelope<T> {
  const envelope = parsed(text) as Envelope<T> | null;
  if (envelope?.type === 'error') throw new ApiError(status < 400 ? envelope.error_code : status, envelope.error, envelope);
  if (envelope?.type === undefined || status >= 400) throw new ApiError(status, `Unexpected reply with HTTP status ${status}`);
  return envelope;
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

async function reaching<T>(transfer: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  try {
    return await transfer;
  } catch (error) {
    signal?.throwIfAborted();
    throw new ConnectError('The server does not answer', { cause: error });
  }
}
