import type { ReactNode } from 'react';
import { appendQuery } from '@incus/client/calls.js';
import { Link } from '../../ui/link.js';

/** A tag has the same colour everywhere. */
const hueOf = (tag: string): number => new TextEncoder().encode(tag).reduce((hue, byte) => (hue * 31 + byte * 47) % 360, 0);

export const Tag = ({ tag }: { readonly tag: string }): ReactNode => (
  <span className="tag">
    <i aria-hidden style={{ background: `oklch(0.68 0.16 ${hueOf(tag)})` }} />
    {tag}
  </span>
);

/** Each leads to the instances that have it. */
export const TagLinks = ({ tags }: { readonly tags: readonly string[] }): ReactNode => (
  <span className="chips">
    {tags.map((tag) => (
      <Link key={tag} to={appendQuery('/instances', { q: tag })}>
        <Tag tag={tag} />
      </Link>
    ))}
  </span>
);
