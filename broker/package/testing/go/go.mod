module weirtest

go 1.27.0
