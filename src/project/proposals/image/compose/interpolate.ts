/** Replaces the variables in a value of a Compose file, as Compose does. */
import type { Value } from '../image-statement.ts';

export type Variables = ReadonlyMap<string, string>;

/** An escaped dollar sign, `$NAME`, the start of `${NAME…}` with its operator, a closing brace, or other text. */
const token = /\$\$|\$([A-Za-z_]\w*)|\$\{([A-Za-z_]\w*)(:?[-+?])?|\}|[^$}]+|\$/g;
/** Each use of a variable repeats its value. */
const lengthMax = 4_096;

const literal = (text: string): Value => ({ text, origin: 'literal' });

function joined(left: Value, right: Value): Value {
  const origins = [left.origin, right.origin];
  const origin = (['missing', 'environment'] as const).find((one) => origins.includes(one)) ?? 'literal';
  return { text: (left.text + right.text).slice(0, lengthMax), origin };
}

/** A missing variable becomes a lone `$`, which is no valid port or path. */
export function lookUp(name: string, variables: Variables): Value {
  const text = variables.get(name);
  return text === undefined ? { text: '$', origin: 'missing' } : { text, origin: 'environment' };
}

function applyOperator(value: Value, operator: string, operand: Value): Value {
  const isSet = value.origin !== 'missing' && !(operator.startsWith(':') && value.text === '');
  if (operator.endsWith('-')) return isSet ? value : operand;
  if (operator.endsWith('+')) return isSet ? joined({ text: '', origin: 'environment' }, operand) : literal('');
  return isSet ? value : { text: '$', origin: 'missing' };
}

export function interpolate(template: string, variables: Variables): Value {
  const open: { before: Value; name: string; operator: string }[] = [];
  let value = literal('');
  for (const [text, plain, braced, operator = ''] of template.matchAll(token)) {
    const closed = text === '}' ? open.pop() : undefined;
    if (closed !== undefined) {
      value = joined(closed.before, applyOperator(lookUp(closed.name, variables), closed.operator, value));
    } else if (braced !== undefined) {
      open.push({ before: value, name: braced, operator });
      value = literal('');
    } else {
      value = joined(value, plain === undefined ? literal(text === '$$' ? '$' : text) : lookUp(plain, variables));
    }
  }
  return open.length === 0 ? value : { text: '$', origin: 'missing' };
}
