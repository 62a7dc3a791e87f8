import type { ReactNode } from 'react';
import type { ImportedInstance, ImportOutcome } from '@incus/api/instances/instance-import.js';
import { capitalised, typeName } from '../../../text/format.js';
import { Card } from '../../../ui/page.js';
import { Table } from '../../../ui/table.js';
import { Badge, type Tone } from '../../../ui/values.js';

/** What needs a look comes first. */
const TONES: Readonly<Record<ImportOutcome, Tone>> = { omitted: 'bad', changed: 'warning', mapped: 'good', unneeded: 'neutral' };

export const ImportTable = ({ guest: { name, type, items } }: { readonly guest: ImportedInstance }): ReactNode => (
  <Card title={`${typeName(type)} ${name}`} isFlush>
    <Table
      label={`Settings of ${name}`}
      rows={Object.keys(TONES).flatMap((outcome) => items.filter((item) => item.outcome === outcome))}
      rowKey={(_item, index) => String(index)}
      empty={null}
      columns={[
        { title: 'In the file', width: '45%', cell: ({ source }) => <span className="notes">{source}</span> },
        { title: 'Outcome', cell: ({ outcome }) => <Badge tone={TONES[outcome]}>{capitalised(outcome)}</Badge> },
        { title: 'Result', cell: ({ result }) => <span className="notes">{result}</span> },
      ]}
    />
  </Card>
);
