/** The manifest's field `hosts`: a list of node names, roles and labels, any of which selects a node. */

import { isRecord } from '../../base/strict-fields.ts';
import type { Labels, Placement } from '../../ports/services.ts';
import { labelsMax, specPatterns } from '../../release/service-spec.ts';
import { labelRule, parseLabel } from '../../services/labels.ts';
import { anyText, type Field, listOf, mapping, matching, refuse } from './field-types.ts';

const label: Field<[string, string]> = {
  schema: { type: 'string', pattern: '^[^=]+=[^=]+$' },
  read: (value, at) => (typeof value === 'string' && parseLabel(value)) || refuse(value, at, labelRule),
};
const labelList = listOf(label);

/** A node needs all of them. */
const labelSet: Field<Labels> = {
  schema: { anyOf: [{ type: 'object', minProperties: 1, additionalProperties: anyText.schema }, labelList.schema] },
  read(value, at) {
    const written = isRecord(value)
      ? Object.entries(value).map(([key, text]) => (typeof text === 'string' ? `${key}=${text}` : text))
      : value;
    const pairs = labelList.read(written, at);
    if (pairs === undefined) return undefined;
    if (pairs.length === 0 || pairs.length > labelsMax) return refuse(value, at, `1 to ${labelsMax} labels`);
    const labels = Object.fromEntries(pairs);
    return Object.keys(labels).length === pairs.length
      ? labels
      : refuse(
          value,
          at,
          'each key once, because a node needs all of them; for either, write `hosts: [zone=a, zone=b]`',
        );
  },
};

interface Selector {
  name?: string | undefined;
  role?: string[];
  label?: Labels | undefined;
  labels?: Labels;
}

const nodeName = matching(specPatterns.nodeId, 'the name of a node, `role: worker`, or a label such as zone=b');
const byProperty = mapping({
  role: listOf(matching(/^(voter|worker)$/, 'voter or worker')),
  label: labelSet,
  labels: labelSet,
});

const selectors = listOf<Selector>({
  schema: { anyOf: [nodeName.schema, label.schema, { ...byProperty.schema, maxProperties: 1 }] },
  read(value, at) {
    if (typeof value === 'string' && /^role\s*=\s*(voter|worker)$/.test(value))
      return refuse(value, at, '`role: worker` or `role: voter`, because a role is not a label');
    if (typeof value === 'string' && value.includes('=')) return { label: labelSet.read(value, at) };
    if (!isRecord(value)) return { name: nodeName.read(value, at) };
    const selector = byProperty.read(value, at);
    // Such an entry reads as "both", but a placement can only express "either".
    return Object.keys(selector ?? {}).length > 1
      ? refuse(value, at, 'one of role, label and labels in an entry; for either, write [role: worker, zone=b]')
      : selector;
  },
});

export const hosts: Field<Placement> = {
  schema: selectors.schema,
  read(value, at) {
    // In Kubernetes this comma means "and", and in our lists it means "or".
    if (typeof value === 'string' && /=.*,.*=/.test(value))
      return refuse(value, at, '[a=1, b=2] for nodes with either label, or {labels: [a=1, b=2]} for nodes with both');
    const problemsBefore = at.problems.length;
    const found = selectors.read(value, at) ?? [];
    if (at.problems.length > problemsBefore) return undefined;
    const names = [...new Set(found.flatMap((one) => one.name ?? []))];
    const roles = (['voter', 'worker'] as const).filter((role) => found.some((one) => one.role?.includes(role)));
    const labels = found.flatMap<Labels>((one) => one.label ?? one.labels ?? []);
    return names.length + roles.length + labels.length > 0
      ? { names, roles, ...(labels.length > 0 ? { labels } : {}) }
      : refuse(value, at, 'at least one name, role or label; for all nodes, remove the field');
  },
};
