import assert from 'node:assert/strict';
import type { OperatedCluster } from './cluster.js';
import { query } from './query.js';

/** The further commands of a step. Each method throws if the cluster answers differently. */
export class FollowUp {
  /** Such as `POST /1.0/instances`. */
  readonly requests: string[] = [];

  constructor(
    private readonly cluster: OperatedCluster,
    private readonly via: string,
  ) {}

  /** @returns The output. */
  async run(command: string): Promise<string> {
    const { status, stdout, stderr, requests } = await this.cluster.run(this.via, command);
    this.requests.push(...requests);
    assert(status === 0, `incus ${command}: ${stderr.trim()}`);
    return stdout.trim();
  }

  async send(method: string, url: string, body?: unknown): Promise<void> {
    await this.run(query(method, url, body));
  }

  read<T>(url: string): Promise<T> {
    return this.cluster.api(this.via).get<T>(url);
  }

  async expectFields(url: string, fields: object): Promise<void> {
    const found = await this.read<object>(url);
    assert.deepEqual(found, { ...found, ...fields });
  }

  async expectText(url: string, text: string): Promise<void> {
    assert.equal(await this.run(`query ${url}`), text);
  }

  async expectRefusal(command: string, error: RegExp): Promise<void> {
    const { status, stderr } = await this.cluster.run(this.via, command);
    assert(status !== 0 && error.test(stderr), `incus ${command} must fail with ${error}: ${stderr.trim() || 'it succeeded'}`);
  }

  expectGone(url: string): Promise<void> {
    return this.expectRefusal(`query ${url}`, /not found|not exist|no such/i);
  }

  async remove(url: string): Promise<void> {
    await this.send('DELETE', url);
    await this.expectGone(url);
  }
}
