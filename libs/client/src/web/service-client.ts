import type { IncomingHttpHeaders } from 'node:http';
import { messageOf } from '@incus/base/fault.js';
import { NO_PROXIES, type ProxySettings } from './proxy.js';
import { readText, WebClient, type WebOptions } from './web-client.js';

/** A whole call may take so long. */
const ANSWER_MS = 10_000;
const BYTES_MAX = 4 * 1024 * 1024;

export interface ServiceOptions extends Pick<WebOptions, 'authority' | 'userAgent' | 'env'> {
  /** Asked before every call, so that a changed proxy applies at once. */
  readonly proxies?: () => ProxySettings;
}

export interface ServiceRequest {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Of the answer. */
  readonly bytesMax?: number;
}

export interface ServiceAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

/**
 * Short calls to the services of a company: OIDC issuers, OpenFGA, webhooks and Loki. It has the CAs and proxies of
 * {@link WebClient}, reuses connections, accepts TLS 1.2, and never follows a redirect.
 */
export class ServiceClient {
  private current: { readonly key: string; readonly web: WebClient } | undefined;

  constructor(private readonly options: ServiceOptions = {}) {}

  /** @throws Error without a complete answer. Its message leaves out the URL, because that of a webhook is often a secret. */
  async call(url: string, { bytesMax = BYTES_MAX, signal, ...request }: ServiceRequest = {}): Promise<ServiceAnswer> {
    const deadline = new AbortController();
    const abort = (): void => deadline.abort(signal?.reason);
    const timer = setTimeout(() => deadline.abort(new Error(`no answer within ${ANSWER_MS / 1000} s`)), ANSWER_MS).unref();
    signal?.throwIfAborted();
    signal?.addEventListener('abort', abort);
    try {
      const reply = await this.web().exchange(url, { ...request, signal: deadline.signal });
      return { status: reply.statusCode ?? 0, headers: reply.headers, text: await readText(reply, bytesMax) };
    } catch (error) {
      throw new Error(reasonOf(deadline.signal.aborted ? deadline.signal.reason : error), { cause: error });
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener('abort', abort);
    }
  }

  /** {@link call} in the shape of `fetch`, for openid-client. Bodies are text or form fields. */
  readonly fetch = async (url: string, init: Omit<ServiceRequest, 'body'> & { readonly body?: unknown }): Promise<Response> => {
    const { method, headers, signal } = init;
    const body = typeof init.body === 'string' || init.body instanceof URLSearchParams ? init.body.toString() : undefined;
    const answer = await this.call(url, { method, headers, signal, body });
    const pairs = Object.entries(answer.headers).flatMap(([name, values = []]) =>
      [values].flat().map((value): [string, string] => [name, value]),
    );
    return new Response(answer.text === '' ? null : answer.text, { status: answer.status, headers: pairs });
  };

  private web(): WebClient {
    const proxies = this.options.proxies?.() ?? NO_PROXIES;
    const key = JSON.stringify(proxies);
    if (this.current?.key !== key) {
      const web = new WebClient({ ...this.options, proxies, allowsTls12: true, reusesConnections: true, silenceMs: ANSWER_MS });
      this.current = { key, web };
    }
    return this.current.web;
  }
}

const UNTRUSTED = /^(UNABLE_TO_(VERIFY_LEAF_SIGNATURE|GET_ISSUER_CERT)|SELF_SIGNED_CERT|DEPTH_ZERO_SELF_SIGNED_CERT)/;

function reasonOf(error: unknown): string {
  const cause = (error as Error).cause ?? error;
  const { code = '' } = cause as NodeJS.ErrnoException;
  // When all addresses of a name fail, the error has a code and no message.
  const reason = messageOf(cause) || code;
  // Node appends advice about a flag of its own, which does not apply here.
  return UNTRUSTED.test(String(code)) ? `${reason.replace(/;.*--use-system-ca.*/, '')}; its CA is not trusted` : reason;
}
