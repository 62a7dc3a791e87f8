import type { Operation } from '@incus/api/server/operation.js';
import type { CallOptions } from '../calls.js';
import { hasStatus } from '../api-error.js';
import type { IncusClient } from '../incus-client.js';
import { path } from '../incus-client.js';
import { Task, type TaskOptions } from '../task.js';

/** How often a change is made again because somebody else was faster. */
const UPDATE_TRIES_MAX = 10;

export interface CallSignal {
  readonly signal?: AbortSignal | undefined;
}

/** Changes what was read, or returns what to write instead. */
export type Change<T> = (current: T) => T | void;

export interface ListOptions extends CallSignal {
  readonly allProjects?: boolean | undefined;
  /** As for `incus list`, for example `status eq running`. Servers without support show everything. */
  readonly filter?: string | undefined;
}

export interface ListingShape<T, Writable extends keyof T> {
  /** For example `/1.0/profiles`. */
  readonly url: string;
  /** What of an object may be changed. */
  readonly writable: readonly Writable[];
}

/** Named objects of one kind: what all of them can do. */
export class Listing<T extends object, Writable extends keyof T> {
  constructor(
    protected readonly client: IncusClient,
    private readonly shape: ListingShape<T, Writable>,
  ) {}

  protected get url(): string {
    return this.shape.url;
  }

  list(options: ListOptions = {}): Promise<T[]> {
    return this.all<T>(1, options);
  }

  async get(name: string, options?: CallSignal): Promise<T> {
    return (await this.client.get<T>(this.urlOf(name), options)).value;
  }

  /**
   * Reads an object, lets `change` change it, and writes it back; when somebody else wrote in between, all of it again. So
   * nobody's change is lost, and `change` may run several times: it should do nothing else.
   */
  async update(name: string, change: Change<Pick<T, Writable>>, options: CallSignal = {}): Promise<void> {
    const url = this.urlOf(name);
    for (let tries = 1; ; tries++) {
      const { value, etag } = await this.client.get<T>(url, options);
      const draft = Object.fromEntries(this.shape.writable.map((key) => [key, value[key]])) as Pick<T, Writable>;
      try {
        return await this.write(url, change(draft) ?? draft, { ...options, etag });
      } catch (error) {
        if (!hasStatus(error, 412) || tries === UPDATE_TRIES_MAX) throw error;
      }
    }
  }

  protected async all<Shown>(recursion: number, options: ListOptions): Promise<Shown[]> {
    const query = { recursion, 'all-projects': options.allProjects ? 'true' : undefined, filter: options.filter };
    // Servers say null of some lists that are empty.
    return (await this.client.get<Shown[] | null>(this.url, { query, signal: options.signal })).value ?? [];
  }

  protected write(url: string, value: Pick<T, Writable>, options: CallOptions): Promise<void> {
    return this.client.put(url, value, options);
  }

  protected urlOf(name: string): string {
    return `${this.url}/${path`${name}`}`;
  }

  /** Sends a request that starts work, and stands for the work. */
  protected task(method: string, url: string, body?: unknown, options: TaskOptions = {}, call: CallOptions = {}): Task {
    return new Task(this.client, () => this.client.operation(method, url, body, { ...call, signal: options.signal }), itself, options);
  }
}

const itself = (done: Operation): Operation => done;

/** Objects that are made, renamed and deleted in one step: profiles, projects, networks and the like. */
export class Collection<T extends object, New extends { readonly name: string }, Writable extends keyof T> extends Listing<T, Writable> {
  async create(object: Partial<New> & Pick<New, 'name'>, options?: CallSignal): Promise<void> {
    await this.client.post(this.url, object, options);
  }

  async rename(name: string, newName: string, options?: CallSignal): Promise<void> {
    await this.client.post(this.urlOf(name), { name: newName }, options);
  }

  async delete(name: string, options?: CallSignal): Promise<void> {
    await this.client.delete(this.urlOf(name), options);
  }
}
