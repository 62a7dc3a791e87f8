import { setMaxListeners } from 'node:events';
import { Fault, messageOf } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { quote } from '@incus/api/values/go-text.js';
import type { ServiceAnswer, ServiceClient } from '@incus/client/web/service-client.js';
import { type AuthorizationModel, INCUS_MODEL, isComplete } from './openfga-model.js';
import type { OpenFgaSettings } from '@incus/api/server/openfga-settings.js';

/** Room for a list of some hundred thousand objects. */
const BYTES_MAX = 64 * 1024 * 1024;

/** Most tuples that a server lists or takes at once, unless it is configured otherwise. */
const TUPLES_MAX = 100;

const MODELS = 'authorization-models';

/** By store. The clients for rights and for tuples would both find the model missing, and each write it. */
const modelLocks = new Locks();

/** `user` has `relation` to `object`. */
export interface Tuple {
  readonly user: string;
  readonly relation: string;
  readonly object: string;
  /** An administrator's own model may let a grant depend on one. */
  readonly condition?: object;
}

const bare = ({ user, relation, object }: Tuple): Tuple => ({ user, relation, object });

interface Page {
  readonly tuples?: readonly { readonly key: Tuple }[];
  readonly continuation_token?: string;
}

/** One line of a streamed list. */
interface Streamed {
  readonly result?: { readonly object: string };
}

/** One store of an OpenFGA server. */
export class OpenFgaClient {
  private prepared: Promise<void> | undefined;
  private readonly closed = new AbortController();

  constructor(
    private readonly settings: OpenFgaSettings,
    private readonly web: ServiceClient,
  ) {
    // Every running call listens to it.
    setMaxListeners(0, this.closed.signal);
  }

  /** Gives up what is being asked. */
  close(): void {
    this.closed.abort();
  }

  /** Ids of all objects of a type to which a user has a relation. @throws Fault `unavailable` */
  async listObjects(user: string, relation: string, type: string): Promise<readonly string[]> {
    await this.prepare();
    // `list-objects` ends at 1,000 objects without saying so. The streamed form has no such limit.
    const text = await this.call('POST', 'streamed-list-objects', { user, relation, type });
    const lines = text.split('\n').filter((line) => line.trim() !== '');
    return lines.map((line) => {
      const { result } = this.parse<Streamed>(line);
      // An error after the first object comes as a line, with the status 200.
      if (result === undefined) throw this.unavailable(`could not list objects: ${line.slice(0, 300)}`);
      return result.object;
    });
  }

  /** @param of An object. Without it, everything that the store holds. @throws Fault `unavailable` */
  async tuples(of?: string): Promise<Tuple[]> {
    await this.prepare();
    const tuples: Tuple[] = [];
    const query = { page_size: TUPLES_MAX, ...(of === undefined ? {} : { tuple_key: { object: of } }) };
    let token = '';
    do {
      const page = await this.ask<Page>('POST', 'read', { ...query, ...(token === '' ? {} : { continuation_token: token }) });
      for (const { key } of page.tuples ?? []) tuples.push({ ...bare(key), ...(key.condition ? { condition: key.condition } : {}) });
      token = page.continuation_token ?? '';
    } while (token !== '');
    return tuples;
  }

  /** @throws Fault `unavailable`, also when some of it was written */
  async write(added: readonly Tuple[], removed: readonly Tuple[]): Promise<void> {
    await this.prepare();
    for (const [key, tuples] of [['deletes', removed.map(bare)] as const, ['writes', added] as const])
      for (let from = 0; from < tuples.length; from += TUPLES_MAX)
        await this.ask('POST', 'write', { [key]: { tuple_keys: tuples.slice(from, from + TUPLES_MAX) } });
  }

  /** Whether the store's model has security tags. @throws Fault `unavailable` */
  async takesTags(): Promise<boolean> {
    await this.prepare();
    return this.hasModel(true);
  }

  /** Gives the store the model of Incus, unless it has it. */
  private prepare(): Promise<void> {
    this.prepared ??= this.writeMissingModel().catch((error: unknown) => {
      this.prepared = undefined;
      throw error;
    });
    return this.prepared;
  }

  private writeMissingModel(): Promise<void> {
    return modelLocks.run(`${this.settings.url} ${this.settings.store}`, async () => {
      if (!(await this.hasModel(false))) await this.ask('POST', MODELS, INCUS_MODEL);
    });
  }

  private async hasModel(withTags: boolean): Promise<boolean> {
    const found = await this.ask<{ readonly authorization_models?: readonly AuthorizationModel[] }>('GET', `${MODELS}?page_size=1`);
    const latest = found.authorization_models?.[0];
    return latest !== undefined && isComplete(latest, withTags);
  }

  private async ask<T>(method: 'GET' | 'POST', path: string, body?: object): Promise<T> {
    return this.parse(await this.call(method, path, body));
  }

  /** @throws Fault `unavailable` if OpenFGA gives no usable answer; the request that needed it fails */
  private async call(method: 'GET' | 'POST', path: string, body?: object): Promise<string> {
    const { url, token, store } = this.settings;
    let answer: ServiceAnswer;
    try {
      answer = await this.web.call(`${url}/stores/${encodeURIComponent(store)}/${path}`, {
        method,
        headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
        body: body && JSON.stringify(body),
        signal: this.closed.signal,
        bytesMax: BYTES_MAX,
      });
    } catch (error) {
      throw this.unavailable(`cannot be reached: ${messageOf(error)}`, error);
    }
    if (answer.status >= 300) throw this.unavailable(`answered ${answer.status}: ${answer.text.slice(0, 300)}`);
    return answer.text;
  }

  private parse<T>(text: string): T {
    try {
      return JSON.parse(text) as T;
    } catch (error) {
      throw this.unavailable(`did not answer with JSON: ${text.slice(0, 300)}`, error);
    }
  }

  private unavailable(what: string, cause?: unknown): Fault {
    return new Fault('unavailable', `The OpenFGA server ${quote(this.settings.url)} ${what}`, {}, { cause });
  }
}
