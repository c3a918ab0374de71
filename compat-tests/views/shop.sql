-- The tables that Debezium captures, and the rows of its snapshot.
create table customers (
    id bigint primary key, name text not null, active boolean, balance numeric(30, 10), ratio numeric, score float8,
    born date, opens time, seen timestamp, seen_ms timestamp(3), paid timestamptz, token uuid, profile jsonb, holidays date[]
);
create function customer(id bigint) returns customers language sql as $$
    select id, 'Åsa "' || id || '"', id % 2 = 0, (id - 100) * 1234567890123456.0123456789, id / 7.0, id / 3.0::float8,
           date '1969-06-01' + id::int, time '09:30' + id * interval '1.000001 s', timestamp '1969-12-31 23:00' + id * interval '61.000001 s',
           timestamp '2026-05-01' + id * interval '1 ms', timestamptz '2026-05-01 09:30+02' + id * interval '1.5 s', md5(id::text)::uuid,
           jsonb_build_object('tags', array[id], 'rate', 1.10), array[date '2026-05-01', null]
$$;
insert into customers select (customer(id)).* from generate_series(1, 300) id;
insert into customers (id, name) values (9007199254740993, 'nulls');
insert into customers (id, name, score, born, opens, seen, seen_ms, paid)
    values (-1, 'extremes', 'NaN', 'infinity', '24:00', '-infinity', 'infinity', 'infinity');

create table stock (shop text, day date, amount int, primary key (shop, day));
insert into stock values ('a/b', '2026-05-01', 1), ('c', '2026-05-01', 2);

-- External storage is not compressed, so each of these values is TOASTed.
create table documents (id int primary key, version int, body text, data jsonb, words text[], numbers int[], days date[]);
alter table documents alter body set storage external, alter data set storage external, alter words set storage external,
    alter numbers set storage external, alter days set storage external;
insert into documents
    select id, 1, repeat(id::text, 3000), to_jsonb(array_agg(n)), array_agg(n::text), array_agg(n + id), array_agg(date '2026-05-01' + n)
    from generate_series(1, 3) id, generate_series(1, 1000) n group by id;

create table prices (id int primary key, price numeric(8, 2), day date, opens time(3));
insert into prices values (7, -7.5, '2026-05-01', '09:30:00.25'), (8, 1, null, null);

create table drafts (id int primary key);
insert into drafts values (1);

-- Otherwise both connectors try to create it.
create publication dbz_publication for all tables;
