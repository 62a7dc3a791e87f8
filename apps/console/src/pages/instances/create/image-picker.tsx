import { type ReactNode, useEffect, useId, useState } from 'react';
import type { CatalogImage, ImageCatalog } from '@incus/api/images/image-catalog.js';
import type { Image } from '@incus/api/images/image.js';
import { useApi } from '../../../api/queries.js';
import { useProjectUrl } from '../../../api/session.js';
import { compareNames, formatBytes } from '../../../text/format.js';
import { searched } from '../../../text/search.js';
import { Button } from '../../../ui/button.js';
import { SearchField } from '../../../ui/fields.js';
import { Loading, Problem } from '../../../ui/notice.js';
import { Badge } from '../../../ui/values.js';
import type { ImageChoice } from './draft.js';

const SHOWN_MAX = 100;
/** The remote that the command line calls `images`. */
const PUBLIC_SERVER = 'https://images.linuxcontainers.org';
const POPULAR = ['debian', 'ubuntu', 'alpine', 'fedora'];

export function localChoice({ fingerprint, aliases, properties, type, size }: Image): ImageChoice {
  const reference = aliases[0]?.name ?? fingerprint.slice(0, 12);
  const title = [properties['os'], properties['release']].filter(Boolean).join(' ') || (properties['description'] ?? reference);
  return {
    reference,
    source: { fingerprint },
    title,
    detail: reference,
    type,
    size,
    isLocal: true,
    hasCloudInit: properties['variant'] !== 'default',
  };
}

function catalogChoice({ alias, os, release, variant, architecture, type, size }: CatalogImage, server: string): ImageChoice {
  return {
    reference: `${server.startsWith(PUBLIC_SERVER) ? 'images' : 'REMOTE'}:${alias}`,
    source: { alias, server, protocol: 'simplestreams', mode: 'pull' },
    title: `${os} ${release}${variant === 'default' || variant === '' ? '' : ` (${variant})`}`,
    detail: `${alias} · ${architecture}`,
    type,
    size,
    isLocal: false,
    hasCloudInit: variant !== 'default',
  };
}

const rankOf = ({ os }: CatalogImage): number => (POPULAR.indexOf(os.toLowerCase()) + POPULAR.length + 1) % (POPULAR.length + 1);
const keyOf = ({ reference, detail }: ImageChoice): string => `${reference} ${detail}`;

interface ImagePickerProps {
  readonly type: string;
  readonly value: ImageChoice | undefined;
  readonly onChange: (image: ImageChoice) => void;
  /** The fingerprint of an image to choose at first. */
  readonly suggested: string;
  /** Leaves out the images of this server. */
  readonly isCatalogOnly?: boolean;
}

/** Searches the images of this server and of the image server together. */
export function ImagePicker({ type, value, onChange, suggested, isCatalogOnly }: ImagePickerProps): ReactNode {
  const inProject = useProjectUrl();
  const [query, setQuery] = useState('');
  const group = useId();
  const local = useApi<Image[]>(inProject('/1.0/images', { recursion: 1 }));
  const catalog = useApi<ImageCatalog>(inProject('/1.0/x-image-catalog'), { refresh: 'never' });
  const stored = (local.data ?? []).filter((image) => image.type === type && !isCatalogOnly).map(localChoice);
  const remote = (catalog.data?.images ?? [])
    .filter((image) => image.type === type)
    .toSorted((a, b) => rankOf(a) - rankOf(b) || compareNames(a.alias, b.alias))
    .map((image) => catalogChoice(image, catalog.data?.server ?? ''));
  const shown = searched([...stored, ...remote], query, ({ title, detail }) => `${title} ${detail}`).slice(0, SHOWN_MAX);
  const first = stored.find(({ source }) => source.fingerprint === suggested) ?? stored[0];
  useEffect(() => {
    // A list from an earlier page may lack the suggested image.
    if (value === undefined && first !== undefined && !local.isFetching) onChange(first);
  });

  return (
    <>
      <SearchField label="Search images" value={query} onChange={setQuery} />
      <div className="choices" role="radiogroup" aria-label="Image">
        {shown.map((image) => (
          <label key={keyOf(image)} className="choice">
            <input
              type="radio"
              name={group}
              checked={value !== undefined && keyOf(value) === keyOf(image)}
              onChange={() => onChange(image)}
            />
            <span className="grow">
              <strong>{image.title}</strong> <span className="muted">{image.detail}</span>
            </span>
            {image.isLocal ? <Badge tone="good">on this server</Badge> : <span className="muted minor">{formatBytes(image.size)}</span>}
          </label>
        ))}
        {local.isPending || catalog.isFetching ? <Loading /> : shown.length === 0 && <p className="choice muted">No image matches.</p>}
      </div>
      <Problem error={local.error} />
      {catalog.error && !catalog.isFetching && (
        <div className="row">
          <p className="hint grow">
            {!isCatalogOnly && 'Only the images on this server are listed. '}
            {catalog.error.message}
          </p>
          <Button isSmall onClick={() => void catalog.refetch()}>
            Try again
          </Button>
        </div>
      )}
    </>
  );
}
