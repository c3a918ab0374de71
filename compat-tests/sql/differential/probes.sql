-- One query per line, over the tables of data.py. An arrow after a query gives its outcome if that is not "agree" or "both fail".

-- Numbers
select 123456789::float, 123456789::real, 1e15::float8, 1e-5::float8, 0.1::float8 + 0.2, 'NaN'::float8 = 'NaN'
select key from a where qty * 0.1 = 0.3
select 1.7::int, 2.5::int, 2.5::float8::int, -2.5::int, '12'::int, round(2.5), round(2.5::float8), 7 / 2, -7 / 2, -7 % 3, 7.0 / 2
select 1 / 3.0, 10 / 4::numeric, 2 ^ 10, 2.0 ^ 0.5, -2 ^ 2, 2 ^ 3 ^ 2, - 2::text::int, 1 + 2 * 3 - 4, @ -5, |/ 16, ~ 5 + 1, 1 << 2 + 1, 5 # 3
select 2147483647::int + 1::int
select 2147483647 + 1
select -2147483648, -(2147483648), 2147483648, 9223372036854775808, - -1, 1e3, 1.50, .5, 5.
select 32767::smallint + 1::smallint
select 1 / 0
select 1.0 / 0
select 1e308::float8 * 10
select '1.5'::int
select 1234.5::numeric(5, 2)
select sum(qty), avg(qty), sum(qty) / 7, sum(qty::int), avg(price), sum(price), stddev(qty), min(price), count(*), count(qty) from a
select sum(qty), count(*), max(name), array_agg(qty), string_agg(name, ','), bool_and(ok) from a where false
select 1.0 = 1.00, 0.1::real = 0.1, 0.1::real in (0.1, 0.2), 0.1::real = '0.1', 9007199254740993 = 9007199254740992::float8
select count(distinct x) from (values (1.0), (1.00), (1), (2)) v (x)
select x from (values (10.0), (9), ('NaN'), (-1.5), (null), ('Infinity')) v (x) order by x desc
select x from (values (0::float8, 1), ('-0', 2), (0, 3)) v (x, y) order by x, y
select x, rank() over (order by x), count(*) over (partition by x) from (values (0::float8), ('-0'), ('NaN'), ('-Infinity'), (1)) v (x)
select count(*) from (values (0::float8), ('-0'), ('NaN'), ('NaN')) v (x) group by x
select min(x), max(x), count(distinct x) from (values ('Infinity'::float8), ('NaN'), (0), ('-0')) v (x) where x <> 0
select count(*) from (values (0::float8), ('NaN')) v (x) join (values ('-0'::float8), ('NaN')) w (x) using (x)
select mod(-7, 3), mod(7.5, 2), div(9, 4), trunc(-1.55, 1), ceil(-0.5), sign(-2), power(2, 0.5), log(100), ln(2.0), exp(1), sqrt(2)
select key from a where qty <> 0 and 12 / qty > 2
select key from a where name ~ '^-?\d+$' and name::int > 0
select case when qty = 0 then null else 1 / qty end, qty = 0 or 1 / qty = 0, coalesce(1, 1 / qty) from a
select sum(12 / qty) filter (where qty <> 0) from a
select key from a where qty > 2.5 and qty <= 12.0 and price <> 1
select pg_typeof(1), pg_typeof(1.0), pg_typeof('a'), pg_typeof(1 + 1::bigint), pg_typeof(1::real + 1), pg_typeof(sum(1)), pg_typeof(null)

-- Text
select 'a' || 1 || true, 'a' || null, concat('a', null, true), format('%s %I %L %5s|', 1, 'A b', 'x''y', 'z'), 1 + 2 || 'a'
select substring('hello' from 0 for 3), substring('hello' for 2), substring('hello' from 'l+'), substr('hello', -1, 4), position('l' in 'hello')
select trim(both 'x' from 'xax'), trim(leading 'x' from 'xax'), trim(' a '), overlay('hello' placing 'X' from 2 for 3), ltrim('  a')
select trim(leading from ' a '), trim(trailing from ' a '), trim(both from ' a ')
select 'abc'::varchar(2), 'a'::char(3), 'a'::char(3) || '|', length('a'::char(3)), 'a '::char(3) = 'a', 'abc'::char, char 'abc', 'ab'::"char"
select 'a%' like 'a\%', 'a_' like 'a#_' escape '#', 'A' ilike 'a', 'ab' similar to 'a(b|c)', 'ab' like any (array['x', 'a%']), 'a' ~ 'A'
select 'a' ~ 'a' || 'b', 'a' ~ 'a' = true, 'a' like 'a' = true, not 'a' like 'b', 1 = 1 is true, 1 < 2 and 2 between 1 and 3
select upper('straße'), lower('ØRSTED'), length('日本'), octet_length('日本'), reverse('añb'), initcap('hello wORLD'), 'B' < 'a'
select E'a\tb\\', $$it's$$, U&'\00e9', 'it''s', '\x0aff'::bytea, 'abc'::bytea, encode('abc', 'base64'), length('\x0aff'::bytea)
select name from a order by name collate "C" desc nulls last, 1
select 'a' 'b'
select length(5)
select 'a'::text = 1
select to_char(1234.5, '9,999.99'), to_char(7, '000'), to_char(0.5, '990.0%'), to_number('1,234.5', '9,999.9')
select 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'::uuid, 'yes'::bool, true::text, 1::bool, text(1), int4('7'), date('2024-01-31')
select string_to_array('a,b,,c', ','), regexp_match('foo12', '(\d)(\d)'), split_part('a,b', ',', -1), repeat('ab', 2), lpad('abc', 2)
select regexp_matches('a1b2', '[a-z]\d', 'g'), regexp_split_to_table('a b c', ' ')
select x'ff' --> different values
select name from a order by name collate "en_US"

-- Dates and intervals
select date '2024-01-31' + interval '6 hours', date '2024-01-31' + 1, date '2024-03-01' - date '2024-01-31', date '2024-01-31' + interval '1 month'
select interval '1 day' = interval '24 hours', interval '1 mon' > interval '29 days', interval '1.5 hours', interval '1' day * 2, - interval '1 day 2 hours'
select interval '1-2' year to month, interval '90' minute, '1 year 2 mons 3 days 04:05:06.5'::interval, interval 'P1DT2H', make_interval(days => 3, hours => 1)
select count(*) from (values (interval '1 day'), ('24 hours'), ('25 hours')) v (x) group by x
select extract(second from timestamp '2024-01-01 00:00:01.5'), extract(dow from date '2024-01-07'), extract(epoch from interval '1 day'), extract(week from date '2021-01-01')
select age(timestamp '2024-03-01', timestamp '2023-01-31'), timestamp '2024-03-01' - timestamp '2024-01-31 12:00', time '23:00' + interval '2 hours'
select to_char(timestamp '2024-03-05 14:07:09', 'YYYY-MM-DD HH12:MI:SS AM Month Dy Q'), to_date('05/03/2024', 'DD/MM/YYYY'), to_timestamp(0)
select '2024-02-30'::date
select 'infinity'::timestamp > timestamp '9999-01-01', timestamp '2024-01-01 00:00:00.123456789', '2024-01-01 10:00:00.6'::timestamp(0), '0001-01-01'::date - 1
select (date '2024-01-01', date '2024-02-01') overlaps (date '2024-01-15', date '2024-03-01')
select current_date = now()::date, localtimestamp = now()::timestamp, current_timestamp = now(), current_timestamp(0) is not null
select d from generate_series(date '2024-01-29', date '2024-02-02', interval '2 days') d
select key, sum(qty) over (order by ts::timestamp range between interval '31 days' preceding and current row) from a
select key, count(*) over (order by ts::date range between '1 day' preceding and '29 days' following) from a
select key, count(*) over (order by ts::timestamptz desc range between '1 month' preceding and '1 month 1 day' following) from a
select key, count(*) over (order by ts::date range interval '1 month' preceding) from a
-- zone Europe/Oslo
select timestamptz '2024-01-30 23:30+00' >= date '2024-01-31', timestamptz '2024-01-30 23:30+00'::date, date '2024-01-31'::timestamptz
select timestamptz '2024-03-30 12:00' + interval '1 day', timestamptz '2024-03-30 12:00' + interval '24 hours', timestamptz '2024-03-31 02:30'
select date_trunc('day', timestamptz '2024-06-01 23:30+00'), extract(hour from timestamptz '2024-06-01 23:30+00'), timestamptz '2023-10-29 02:30'
select timestamp '2024-06-01 12:00' at time zone 'America/New_York', timestamptz '2024-06-01 12:00+00' at time zone '+02', timestamp '2024-06-01 12:00+05'
select key from a where ts::timestamptz between '2024-01-31' and date '2024-03-01'
-- zone UTC

-- JSON and arrays
select key, value::jsonb -> 'qty' > '5', value::jsonb ->> 'qty' > '5', (value::jsonb -> 'qty')::int, value::jsonb @> '{"ok": true}' from a
select '{"b": 1, "aa": 2, "b": 1.50}'::jsonb, '{"b": 1,  "a": 2}'::json, '{"a": null}'::jsonb -> 'a', '{"a": null}'::jsonb ->> 'a', '[1]'::jsonb -> '0'
select '{bad'::jsonb
select '{}'::json = '{}'::json
select distinct doc::json from a
select doc::jsonb, count(*) from a group by 1 order by 1
select key, e.* from a, jsonb_each(value::jsonb) e where key < 'k03'
select key, tag from a left join lateral jsonb_array_elements_text(doc::jsonb -> 'tags') tag on true
select x, x.value, n from json_array_elements('[1, {"a": 2}]') x, unnest(array[1]) n
select json_agg(t order by key), jsonb_object_agg(key, qty), json_build_object('n', count(*)) from (select key, qty from c) t
select row_to_json(c), to_jsonb(c.*), c::text, (c).qty from c
select c.key, json_agg(b order by b.key), count(b), count(b.*) from c left join b on b.id = c.qty group by 1
select (doc::jsonb)['qty'], (doc::jsonb)[0], (array[1, 2, 3])[2:3], (array[1])[5], array[1, 2.5], array['a', null, 'b c', ''], array[]::int[] from c
select 3 = any('{1,3}'), 3 <> all(array[1, null]), null = any('{}'::int[]), 3 > any(null::int[]), 'a' = any(array['a']::varchar[])
select * from unnest(array[1, 2], array['a']) with ordinality u (n, t)
select generate_series(1, 3), generate_series(1, 2) * 10, unnest(array[]::int[])
select unnest(array[id, qty]) x, count(*) from a group by 1
select (json_each('{"a": 1, "b": 2}')).key, generate_series(1, generate_series(1, 2))
select array[[1, 2], [3, 4]] --> refused
select array(select qty from c order by key), array(select 1 where false), (1, 'a b', null), row(1), row()

select key, r.* from c left join lateral jsonb_to_recordset('[{"a": 1, "b": {"x": "y"}}, {"a": "2", "b": null}]') r (a int, b jsonb, c text) on ok
select key, r.* from c, json_to_record(value::json) r (qty numeric(5, 1), doc json, ts timestamp)
select '[1,2]'::jsonb->-1, '[1,2]'::jsonb->>-1, 1>=-4, 1<>-1, 1<-+1, 2*-3, 1=-1, 1<=-1, 1+-1, 4/-2, 1>-1

-- NULLs
select null, null = null, null and false, null or true, 1 in (2, null), 1 not in (2, null), greatest(1, null), nullif(1, 1.0), nullif(1, 2.5)
select (1, null) is null, (1, null) is not null, (null, null) is null, (1, null) = (2, 1), (1, null) < (1, 2), (1, 2) <> (1, null), 1 isnull, 1 notnull
select key from a where qty not in (select qty from b)
select key from a where qty not in (select qty from b where qty is not null)
select key, qty in (select qty from b where false), qty in (select qty from c) from a
select key from a where not (qty in (1, 2) and qty in (2, 3))
select key, qty in (1, 2) and qty in (3, 5), qty not in (1, 2) or qty not in (3, 5), ok and not ok, ok or not ok, qty = qty, name like '%' from a
select qty from a order by qty desc limit 4
select qty from a order by qty limit 4 offset 12
select a.key, b.key from a join b on a.qty is not distinct from b.qty
select row(null::int) = row(null::int), row(1) < row(2.5)

-- Joins and names
select top from (select 1 top) x
with x as (select random() r) select (select r from x where g > 0) from generate_series(1, 5) g --> refused
select id from a right join b using (id)
select * from c full join b using (id, qty)
select id, a.id, b.id from a full join b using (id) where id is null or id > 5
select * from (select id, qty from a) x natural left join (select id, name from b) y
select id from a full join b using (id) full join c using (id)
select x from (values (1), (2)) v (x) join (values (1.0), (3)) w (x) using (x)
select a.key, b.key from a full join b on a.id = b.id and a.ok
select a.key, k from a left join (select id, 1 as k, coalesce(qty, 0) q from b) b on a.id = b.id where q is null or q > 3
select a.key, b.key, c.key from a left join (b join c on b.id = c.id) on a.qty = b.qty
select count(*) from a, b, c where a.id = b.id and (b.qty = c.qty or c.ok)
select id from a, b
select 1 from a, a
select a.id from a x
select x.key from c x, lateral (select 1) y, lateral generate_series(1, x.id) g where g > 2
select c.key, s.* from c left join lateral (select key k from b where b.id = c.id order by key limit 1) s on s.k > 'k02'
select c.key, f from c left join upper('a') f on c.ok
select 1, 1, 'a', true, -id, id + 1, id::text, 1::text, case when ok then 1 end, (select max(id) from b), exists (select 1), (id), coalesce(id, 0) from c
select id as qty from a order by qty, key
select -id as id from a order by id + 0, key
select qty / 5 as qty, count(*) from a group by qty
select qty / 5 as bucket, count(*) from a group by bucket order by 2 desc, 1
select name, count(*) from a
select qty + 1 from a group by qty + 2
select 1 from a order by 2
select from c
select * from (select id, id from c) q
select public.c.key from public.c --> only Weir answers

-- Subqueries, set operations and WITH
select (select qty from b)
select key, (select count(*) from b where b.id = a.id having count(*) < 2) from a
select key, (select count(*) from b where b.id = a.id), (select sum(qty) from b where b.id < a.id), (select name from c where c.key = a.key) from a
select key from a where qty > (select avg(qty) from a x where x.ok = a.ok)
select key from a where exists (select 1 from b where b.id = a.id and exists (select 1 from c where c.qty = a.qty))
select id, (select count(*) from b where b.id = a.id) + count(*) from a group by id having count(*) > (select count(*) from c where c.id = a.id)
select key, (select max(a.qty)) from a group by key --> refused
select key from a where (id, qty) in (select id, qty from b) or (id, qty) > all (select id, qty from c where qty > 0 and id > 0)
select 1 union select 1.5 union select null order by 1
select null union all select '2024-01-01'::date
select 1 union select 'a'
select 2 union all select 1 union all select 3 limit 2
select string_agg(x, '') from (select 'b' x union all select 'a' union all select 'c') q
select string_agg(key, ','), array_agg(qty) from (select * from a order by qty desc, key) q
select key, row_number() over () from (select * from a order by key desc) q
select qty from a intersect all select qty from b except all select 3 order by 1
(select qty from a order by 1 limit 2) union all (select qty from b order by 1 desc limit 2)
values (1, 'a'), (2.5, null) order by 1 desc
table c
with a as (select 1 id), x as (select * from a) select * from x, a y
with recursive t (n) as (select 1 union all select n + 1 from t where n < 5) select sum(n), (select max(n) from t) from t
with recursive t (n, path) as (select 1::bigint, array[1::bigint] union select b.qty, path || b.qty from t join b on b.id = t.n where b.qty <> all (path)) select * from t
with recursive t (n) as (select 1 union all select n + 1 from t) select n from t limit 3
with recursive t (n) as (select 1 union select (n + 1) % 3 from t) select n from t
with r as (select random() x) select r.x = s.x from r, r s --> refused
select key from a order by key offset 2 rows fetch first 2 rows only
select key from a order by qty fetch first 2 rows with ties --> refused
select key from c order by key limit all
select key from c order by key limit null offset 1.6
select key from c limit -1
select key from a order by key limit (select count(*) from c)

select key from only a order by key offset (1) rows fetch next (1 + 1::int) rows only
select key from a where qty = any (values (1), (3)) and name not ilike all (array['b%', 'x%']) or qty in (values (5))
select key, (id, qty) = (select id, qty from c where c.key = a.key), (id, qty) < (select 3, 3) from a
select (select count(*) from b where b.id = a.id), count(*) from a group by (select count(*) from b where b.id = a.id)
select (select count(*) from b), (with b as (select 1) values ((select count(*) from b))) from c
select make_interval(secs := 5)

select key, v, y from a, lateral (values (id), (qty)) t (v), lateral (select v * 2 y union all select 7 from c where c.id > v) l
select key from a where exists (select 1 from jsonb_each_text(value::jsonb) e where e.value = '3') and (name, id) in (select name, max(id) from a group by 1)
select key, (id, qty) in (select id, qty from b), (id, qty) not in (select id, 3 from c), (select count(distinct value) from jsonb_each(a.value::jsonb)) from a
select a.key, l.* from a left join lateral (select ok, sum(qty), min(name), string_agg(key, '' order by key desc) from b where b.id <= a.id group by 1) l on l.ok
select key, array(select distinct x from unnest(array[id, qty, 3]) x order by 1 desc offset 1 limit id) from a
select key, (select count(*) from b join c on b.id = c.id and c.qty < a.qty), (select max(r) from (select rank() over (order by qty) r from b where b.id < a.id) q) from a
select (select 12 / qty from a x where x.key = a.key) from a where qty <> 0
with recursive y as (select * from c), c as (select 1) select * from y --> refused

-- Aggregates and windows
select x, max(x) over w, min(x) over w, max(x) over (order by y) from (values ('-Infinity'::float8, 1), ('NaN', 2), (1, 3), ('Infinity', 4), (null, 5)) v (x, y) window w as (order by y rows 1 preceding)
select key, count(*) over (order by qty range between 9223372036854775807 preceding and 9223372036854775807 following) from a
select x, count(*) over (order by x range between '1 day' preceding and '1 day' following) from (values ('infinity'::timestamp), (null)) v (x)
select 'x' k, 1, count(*) from c group by rollup (1) --> refused
select 'x' k, ok, count(*) from c group by 1, rollup (ok)
select -qty as "Qty" from c order by qty
select distinct on (id) qty as "ID" from c order by id, key
select "Qty" / 2 as qty, count(*) from (select qty "Qty" from a) x group by qty
select "userId" as userid, c::text from (select 1 "userId", 2 "C") c
select ok, id, sum(qty), grouping(ok, id) from a group by rollup (ok, id)
select count(*), grouping(ok) from a where false group by cube (ok)
select 1 from a having count(*) > 3
select 1 from a where false group by ()
select distinct on (id) id, key from a order by id, qty desc, key
select distinct 'a', null from a
select distinct id from a order by qty
select count(distinct (id, ok)), count(distinct name), count(null), count(1) from a
select percentile_cont(array[0.25, 0.5]) within group (order by qty), corr(qty, price), every(ok), bit_or(id) from b
select sum(count(*)) over (order by id), rank() over w from a group by id window w as (order by count(*) desc)
select key, sum(qty) over (w rows 1 preceding), avg(qty) over w from a window w as (partition by ok order by key)
select key, lag(qty, 1, id) over (order by key), lead(qty::numeric, 1, 0.5) over (order by key), ntile(20) over (order by key) from a
select key, lag(qty, id::int) over (order by key) from a --> refused
select key, sum(qty) over (order by price::numeric * 7 desc range between 10.5 preceding and 2 following) from a
select key, count(*) over (order by ts::timestamp range between interval '1 month' preceding and interval '30 days' following) from a
select * from generate_series(9, -3, -4) with ordinality
select count(*), sum(a * b), max(t) from (select a, a::text t from generate_series(1, 300) a) l left join generate_series(1, 700) b on a > b + 290
select key, sum(qty) over (order by key rows between 1 preceding and 1 following exclude current row) from a --> refused
select key from a where count(*) > 1
select sum(sum(qty)) from a
select key from a where row_number() over () = 1
select key from c tablesample bernoulli (100) --> refused

-- Extensions
select value ->> 'qty', doc -> 'tags' ->> 0, value -> 'qty' > '5', value ->> 'qty' > 5, doc @> '{"qty": 12}' from a --> only Weir answers
select round(price, 1), date_trunc('day', ts), ts > now(), substr(name, id) from a --> only Weir answers
select ok, count(*) n from a group by all having n > 1 --> only Weir answers
select * exclude (doc), try_cast(name as int) from a qualify row_number() over (partition by id order by key) = 1 --> only Weir answers
select id::boolean, ok::bigint, coalesce(name, qty), cbrt(qty) from a --> only Weir answers
select '{"a": 1}'::text -> 'a', date_bin('1 day', max(ts::timestamp)) from a --> only Weir answers
