import type { View } from '../../store/store.js';

/** The rows that decide what one client may do: its certificate or token, and the members and roles of its groups. */
export const rightsRowsOf = (view: View, username: string, groups: readonly string[]): unknown[] =>
  view.all(
    `WITH own AS (SELECT id FROM auth_groups WHERE name IN (SELECT value FROM json_each(?)))
     SELECT c.restricted AS kind, p.project_id AS id FROM certificates c LEFT JOIN certificates_projects p ON p.certificate_id = c.id
       WHERE c.fingerprint = ?
     UNION ALL SELECT 'token', id FROM auth_tokens WHERE name = ?
     UNION ALL SELECT 'member', id FROM auth_groups_members WHERE group_id IN own
     UNION ALL SELECT 'role', id FROM auth_groups_roles WHERE group_id IN own
     ORDER BY 1, 2`,
    ...[JSON.stringify(groups), username, username],
  );
