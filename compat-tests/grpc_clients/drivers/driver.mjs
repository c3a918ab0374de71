// Does steps with the package for TypeScript: one a line comes in, and what became of it goes out. `cases.py` says what they are.

import { createInterface } from 'node:readline';
import { Client, WeirError, credentials } from 'weir-kv';

let db, watch, changes;

const key = (step) => Buffer.from(step.key ?? '', 'hex');
const value = (step) => (step.data === undefined ? step.json : Buffer.from(step.data, 'hex'));
const told = ({ code, reason, message, current, index }) => ({ code, reason, message, current, index });

function row(found) {
  if (!found) return null;
  const value = found.value instanceof Uint8Array ? found.value.toString('hex') : (found.value ?? null);
  return { key: found.key.toString('hex'), revision: found.revision, value, ends: found.expires !== undefined };
}

async function transaction({ steps, meanwhile = [] }) {
  let attempts = 0;
  const read = await db.transaction(async (tx) => {
    const read = [];
    for (const step of steps) {
      if (step.do === 'get') read.push(row(await tx.get(step.table, key(step))));
      else if (step.do === 'find') read.push((await tx.find(step.table, step, { limit: step.limit })).map(row));
      else tx[step.do](step.table, key(step), step.by ?? value(step));
    }
    if (++attempts === 1) for (const step of meanwhile) await perform(step);
    return read;
  });
  return { attempts, read };
}

async function perform(step) {
  if (step.do === 'connect') {
    db = new Client(step.address, { ...step, tls: step.trust && credentials.createSsl(Buffer.from(step.trust)) });
    return null;
  }
  const table = db.table(step.table);
  switch (step.do) {
    case 'define':
      return table.define(step);
    case 'get':
      return row(await table.get(key(step)));
    case 'getMany':
      return (await table.getMany(step.rows.map(key))).map(row);
    case 'find': {
      const rows = [];
      for await (const found of table.find(step, step)) rows.push(row(found));
      return rows;
    }
    case 'count':
      return table.count(step);
    case 'put':
    case 'merge':
      return table[step.do](key(step), value(step), step);
    case 'putMany':
      return (await table.putMany(step.rows.map((it) => [key(it), value(it)]))).map((it) => (it instanceof WeirError ? told(it) : it));
    case 'add':
      return String(await table.add(key(step), step.by));
    case 'touch':
    case 'delete':
      return table[step.do](key(step), step);
    case 'transaction':
      return transaction(step);
    case 'watch':
      watch = await table.watch(step, step);
      changes = watch[Symbol.asyncIterator]();
      return null;
    case 'next': {
      const { value: change } = await changes.next();
      return { ...change, row: row(change.row) };
    }
    case 'unwatch':
      watch.close();
      return null;
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  try {
    console.log(JSON.stringify({ gives: await perform(JSON.parse(line)) }));
  } catch (error) {
    if (!(error instanceof WeirError)) throw error;
    console.log(JSON.stringify({ fails: told(error) }));
  }
}
