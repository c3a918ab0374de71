-- Writes builtin.txt from a new database of PostgreSQL 15: psql -XAtq -f builtin.sql -o builtin.txt
--
-- A table is a line `schema name oid relkind column:type ...`, where `!` after a type means NOT NULL. Its fixed rows follow, each as
-- `|column=value|...` without the columns that are NULL, or zero or false and NOT NULL.
create temp view types as
    with scalars as (select oid, typarray from pg_type where typname = any ('{bool,bytea,char,name,int2,int4,int8,float4,float8,numeric,
        text,bpchar,varchar,date,time,timestamp,timestamptz,interval,uuid,json,jsonb,oid,regclass,regtype,regproc,regnamespace,record,
        unknown,void,any,anyelement,anynonarray,anyarray,cstring,internal}'))
    select * from pg_type where oid in (select oid from scalars union select typarray from scalars);

create temp view fixed (name, position, cells) as
    select 'pg_type', oid, to_jsonb(t) from types t
    union all select 'pg_proc', oid, to_jsonb(p) || jsonb_build_object('proargtypes', proargtypes::text) from pg_proc p
        where oid in (select unnest(array[typinput, typoutput, typreceive, typsend, typmodin, typmodout, typanalyze, typsubscript]) from types)
    union all select 'pg_am', oid, to_jsonb(a) - 'amhandler' from pg_am a where amname = 'heap'
    union all select 'pg_collation', oid, to_jsonb(c) from pg_collation c where collname in ('default', 'C')
    union all select 'pg_language', oid, to_jsonb(l) - 'lanvalidator' from pg_language l where lanname = 'internal'
    union all select 'pg_namespace', oid, to_jsonb(n) - 'nspacl' || '{"nspowner": 10}' from pg_namespace n where nspname !~ '^pg_t'
    union all select 'pg_tablespace', oid, to_jsonb(s) from pg_tablespace s where spcname = 'pg_default';

select concat_ws(' ', relnamespace::regnamespace, relname, c.oid, relkind, (
        select string_agg(attname || ':' || case
            when t.typtype = 'd' then (select typname from pg_type where oid = t.typbasetype)
            when t.oid in (select oid from types) and t.typname <> 'anyarray' then t.typname
            -- The nearest type that Weir has.
            when t.typname = 'int2vector' then '_int2'
            when t.typname = 'oidvector' and relname <> 'pg_proc' then '_oid'
            when t.typname = 'xid' then 'oid'
            when t.typname in ('_aclitem', 'anyarray') then '_text'
            else 'text' end || case when attnotnull then '!' else '' end, ' ' order by attnum)
        from pg_attribute join pg_type t on t.oid = atttypid where attrelid = c.oid and attnum > 0))
    || coalesce((
        select string_agg(E'\n' || (
            select string_agg('|' || key || '=' || case when atttypid = 'regproc'::regtype then value::regproc::oid::text else value end, '' order by attnum)
            from jsonb_each_text(cells) join pg_attribute on attrelid = c.oid and attname = key
            where value not in ('0', 'false', '-')), '' order by position)
        from fixed where name = relname), '')
from pg_class c
where relnamespace = 'pg_catalog'::regnamespace and relname = any ('{pg_aggregate,pg_am,pg_attrdef,pg_attribute,pg_auth_members,
        pg_available_extensions,pg_class,pg_collation,pg_constraint,pg_conversion,pg_database,pg_db_role_setting,pg_default_acl,pg_depend,
        pg_description,pg_enum,pg_event_trigger,pg_extension,pg_foreign_data_wrapper,pg_foreign_server,pg_foreign_table,pg_index,pg_indexes,
        pg_inherits,pg_language,pg_largeobject_metadata,pg_subscription,
        pg_matviews,pg_namespace,pg_opclass,pg_partitioned_table,pg_policies,pg_policy,pg_proc,pg_publication,
        pg_publication_namespace,pg_publication_rel,pg_range,pg_rewrite,pg_roles,pg_rules,pg_sequence,pg_sequences,pg_settings,
        pg_shdescription,pg_stat_user_tables,pg_statistic_ext,pg_tables,pg_tablespace,pg_timezone_names,pg_trigger,pg_type,pg_user,pg_views}')
    or relnamespace = 'information_schema'::regnamespace and relname = any ('{check_constraints,columns,constraint_column_usage,
        key_column_usage,parameters,referential_constraints,routines,schemata,sequences,table_constraints,table_privileges,tables,triggers,views}')
order by relnamespace, relname;

-- For pg_get_keywords(), as `word:catcode`, where `!` means that it needs AS to be a label.
select 'keywords ' || string_agg(word || ':' || catcode::text || case when barelabel then '' else '!' end, ' ') from pg_get_keywords();
