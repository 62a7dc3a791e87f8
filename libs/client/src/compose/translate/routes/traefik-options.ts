/** Labels or flags of Traefik. Their keys are in lower case, because Traefik ignores the case. */
export class TraefikOptions {
  private readonly values: ReadonlyMap<string, string>;

  constructor(pairs: readonly (readonly [key: string, value: string])[]) {
    this.values = new Map(pairs.map(([key, value]) => [key.toLowerCase(), value.trim()]));
  }

  get keys(): string[] {
    return [...this.values.keys()];
  }

  /** The first parts of the keys. */
  get names(): string[] {
    return [...new Set(this.keys.map((key) => key.replace(/\..*/s, '')))];
  }

  get(key: string): string {
    return this.values.get(key) ?? '';
  }

  isOn(key: string): boolean {
    return /^(true|t|1)$/i.test(this.get(key));
  }

  equals(other: TraefikOptions): boolean {
    return this.values.size === other.values.size && [...this.values].every(([key, value]) => other.values.get(key) === value);
  }

  isOff(key: string): boolean {
    return /^(false|f|0)$/i.test(this.get(key));
  }

  /** The names in a list, without the suffix of the provider that reads labels. */
  references(key: string): string[] {
    return (
      this.get(key)
        .toLowerCase()
        .match(/[^\s,]+/g) ?? []
    ).map((name) => name.replace(/@(docker|swarm)$/, ''));
  }

  below(prefix: string): TraefikOptions {
    const inside = [...this.values].filter(([key]) => key.startsWith(`${prefix}.`));
    return new TraefikOptions(inside.map(([key, value]) => [key.slice(prefix.length + 1), value]));
  }
}
