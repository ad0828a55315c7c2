module github.com/Jille/grpc-multi-resolver

go 1.22
