import { CircleAlert, Info, TriangleAlert } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import type { HealthNote, HealthSeverity } from '@incus/api/cluster/health.js';
import { entityOf } from '../../text/entities.js';
import { countOf } from '../../text/format.js';
import { withLocalTimes } from '../../text/messages.js';
import { Button, ButtonLink } from '../../ui/button.js';
import { CodeBlock } from '../../ui/command.js';
import { ManualLink } from '../../ui/link.js';
import { Card } from '../../ui/page.js';
import { RemedyActions } from '../../ui/remedy-actions.js';
import { Badge } from '../../ui/values.js';

const ICONS = { critical: CircleAlert, warning: TriangleAlert };
const TONES = { critical: 'bad', warning: 'warning' };

/** A finding, or without a severity a note. */
type Entry = HealthNote & { readonly severity?: HealthSeverity };

interface FindingsProps {
  readonly title: string;
  readonly findings: readonly Entry[];
  /** How many the report has left out. */
  readonly omitted?: number;
  readonly shownFirst?: number;
}

/** Findings or notes of health, with their remedies. Nothing if there are none. */
export function Findings({ title, findings, omitted = 0, shownFirst = 3 }: FindingsProps): ReactNode {
  const [showsAll, setShowsAll] = useState(false);
  if (findings.length === 0) return null;
  const shown = showsAll ? findings : findings.slice(0, shownFirst);
  return (
    <Card title={title} isFlush actions={<ManualLink page="clusters/health#checks" />}>
      <ul className="feed">
        {shown.map((finding, index) => (
          <Finding key={index} finding={finding} />
        ))}
      </ul>
      {shown.length < findings.length ? (
        <div className="table-more">
          <Button isSmall onClick={() => setShowsAll(true)}>
            {shown.length === 0 ? `Show ${countOf(findings.length, 'note')}` : `Show ${findings.length - shown.length} more`}
          </Button>
        </div>
      ) : (
        omitted > 0 && <div className="table-more muted">The check left out {countOf(omitted, 'similar finding')}.</div>
      )}
    </Card>
  );
}

function Finding({ finding }: { readonly finding: Entry }): ReactNode {
  const { severity, member, message, advice, commands, entity_url, x_actions: actions } = finding;
  const Icon = severity === undefined ? Info : ICONS[severity];
  const { kind, page } = entityOf(entity_url);
  return (
    <li className={severity === undefined ? 'finding' : `finding ${TONES[severity]}`}>
      <Icon role="img" aria-label={severity ?? 'note'} />
      <div className="grow">
        <p>
          {member !== '' && <Badge>{member}</Badge>} <strong>{withLocalTimes(message)}</strong>
        </p>
        <p className="muted">{advice}</p>
        <RemedyActions actions={actions} />
        {/* Some are alternatives, or for different members, so each is copied by itself. */}
        {commands.map((command) => (
          <CodeBlock key={command} text={command} label="Copy the command" />
        ))}
      </div>
      {page !== undefined && (
        <span className="minor">
          <ButtonLink to={page} isSmall>
            Open {kind}
          </ButtonLink>
        </span>
      )}
    </li>
  );
}
